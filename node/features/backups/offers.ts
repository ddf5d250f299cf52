/** Remembers which repositories this peer offers to the other hosts of its site (sharing.ts), and when each is asked next. */
import type { PeerId } from '../../../protocols/ids.ts'
import { memory } from '../../toolkit/feature.ts'
import type { Context } from './context.ts'

type Offer = { readonly notBeforeMs: number; readonly failures: number }

export const offersOf = memory<Map<string, Map<PeerId, Offer>>, Context>(() => new Map())

/** Offers a repository to which this peer writes. After a restart, the first look at a schedule does so again. */
export function offer(context: Context, place: string): void {
  if (!offersOf(context).has(place)) offerAgain(context, place)
}

/** Offers a repository also to the hosts that have it, because its key, its login or its URLs may have changed. */
export const offerAgain = (context: Context, place: string): void =>
  void offersOf(context).set(place, new Map())
