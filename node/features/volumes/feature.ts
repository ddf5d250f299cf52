/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { VOLUME_HANDLERS } from './volumes.ts'

export const VOLUMES_FEATURE = {
  handlers: {
    ...fromCallbacks(VOLUME_HANDLERS),
  },
} satisfies Feature
