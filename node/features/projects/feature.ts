/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { PROJECT_HANDLERS } from './projects.ts'
import { USAGE } from './usage.ts'

export const PROJECTS_FEATURE = {
  handlers: {
    ...fromCallbacks(PROJECT_HANDLERS),
    ...fromCallbacks(USAGE),
  },
} satisfies Feature
