/** Every question that `godwit sim run` answers, in the order of `godwit sim list`. */
import type { Question } from './question.ts'
import { BACKBONE_CUT } from './questions/backbone-cut.ts'
import { BALANCE } from './questions/balance.ts'
import { EVENTS } from './questions/events.ts'
import { FAILOVER } from './questions/failover.ts'
import { IDLE } from './questions/idle.ts'
import { IMAGE_TO_ALL } from './questions/image-to-all.ts'
import { POWER_RETURN } from './questions/power-return.ts'
import { ROLLING_RESTART } from './questions/rolling-restart.ts'
import { ROLLOUT } from './questions/rollout.ts'
import { SITE_LOSS } from './questions/site-loss.ts'

export const QUESTIONS: readonly Question[] = [
  BACKBONE_CUT,
  POWER_RETURN,
  IMAGE_TO_ALL,
  IDLE,
  FAILOVER,
  SITE_LOSS,
  ROLLING_RESTART,
  ROLLOUT,
  BALANCE,
  EVENTS,
]
