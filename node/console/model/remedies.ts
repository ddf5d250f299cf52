/** Decides whether the command that a problem advises becomes a button. */
import type { ProblemView } from '../../rpc/views.ts'
import type { CommandName } from './actions.ts'
import { type Forms, type Order, orderOf } from './orders.ts'

/** The changes that lose no data and end no guest, each with the fields that it may have. Reading is always safe. */
const SAFE: Partial<Record<CommandName, readonly string[]>> = {
  'vm start': ['vm'],
  'vm resume': ['vm'],
  'vm move': ['vm', 'to'],
  'vm protect': ['vm', 'replica'],
  'vm backup': ['vm', 'to'],
  'peer drain': ['peer', 'undo', 'move-vms'],
  'peer wake': ['peer'],
  'site witness': ['site', 'peer'],
  'fleet resume': ['fleet', 'site'],
  'image prune': [],
}

/** Matches a word that the operator has to replace, such as `SITE`. */
const PLACEHOLDER = /^[A-Z]+$/

/** Returns the order for a problem's remedy, if the remedy is safe and may be typed at the console's own peer. */
export function remedyOf(
  forms: Forms,
  { next: [program, ...words], on }: Pick<ProblemView, 'next' | 'on'>,
  { peer, site }: { readonly peer: string; readonly site: string },
): Order | undefined {
  if (program !== 'godwit' || !['', peer, `${site}/${peer}`].includes(on)) return undefined
  if (words.some((word) => PLACEHOLDER.test(word))) return undefined
  const order = orderOf(forms, words)
  if (order === undefined || !forms[order.command].changes) return order
  const safe = SAFE[order.command]
  return safe && Object.keys(order.values).every((name) => safe.includes(name)) ? order : undefined
}
