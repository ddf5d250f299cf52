/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { MOVE_COSTS } from './costs.ts'
import { JOB_PLANS } from './plans/plans.ts'
import { DESTINATION_CHECKS } from './destination-checks.ts'
import { MOVE_COST } from './forecast.ts'
import { GUEST_CHECKS } from './guest-checks.ts'
import { MOVES } from './move.ts'
import { RECORDED_MOVES } from './recorded-moves.ts'
import { PRICES } from './prices.ts'

export const MOVES_FEATURE = {
  handlers: {
    ...fromCallbacks(MOVE_COSTS),
    ...fromCallbacks(JOB_PLANS),
    ...fromCallbacks(DESTINATION_CHECKS),
    ...MOVE_COST,
    ...fromCallbacks(GUEST_CHECKS),
    ...MOVES,
    ...fromCallbacks(RECORDED_MOVES),
    ...fromCallbacks(PRICES),
  },
} satisfies Feature
