/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { DRAINED } from './drained.ts'
import { OFFERS } from './offers.ts'
import { HOST_ABILITIES } from './host-abilities.ts'
import { PLACEMENT_QUOTA } from './placement-quota.ts'
import { HOST_LABELS } from './labels.ts'
import { DEVICE_HANDLERS } from './devices.ts'

export const PLACEMENT_FEATURE = {
  handlers: {
    ...fromCallbacks(DRAINED),
    ...fromCallbacks(OFFERS),
    ...fromCallbacks(HOST_ABILITIES),
    ...fromCallbacks(PLACEMENT_QUOTA),
    ...fromCallbacks(HOST_LABELS),
    ...fromCallbacks(DEVICE_HANDLERS),
  },
} satisfies Feature
