/** Applies the route change of `steer` (router.ts) to a plan. */
import type { PeerId } from '../../../protocols/ids.ts'
import type { RouterPlan } from './router.ts'

export function steered(plan: RouterPlan, address: string, to: PeerId | undefined): RouterPlan {
  const { [address]: _, ...others } = plan.routes
  return {
    ...plan,
    routes: to === undefined ? others : { ...others, [address]: to },
    cards: plan.cards.map((card) =>
      card.address === address ? { ...card, isLeaving: to !== undefined } : card,
    ),
  }
}
