/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { SIGNER_HANDLERS } from './signers.ts'
import { CUTS } from './cuts.ts'
import { DIAL_BACKS } from './dial-back.ts'
import { JOIN_TOKENS } from './join-tokens.ts'
import { OPERATORS } from './operators.ts'
import { SITE_OVERDRAFT } from './overdraw.ts'
import { SITE_WITNESS } from './site-witness.ts'
import { VIEWER_TOKENS } from './viewer-tokens.ts'
import { RAFT } from './raft-handlers.ts'
import { ROUND_TRIPS } from './round-trips.ts'
import { LINKS } from './show-links.ts'
import { VIEWS } from './show.ts'

export const MESH_FEATURE = {
  handlers: {
    ...fromCallbacks(SIGNER_HANDLERS),
    ...fromCallbacks(CUTS),
    ...fromCallbacks(DIAL_BACKS),
    ...fromCallbacks(JOIN_TOKENS),
    ...fromCallbacks(OPERATORS),
    ...fromCallbacks(SITE_OVERDRAFT),
    ...fromCallbacks(SITE_WITNESS),
    ...fromCallbacks(VIEWER_TOKENS),
    ...fromCallbacks(RAFT),
    ...fromCallbacks(ROUND_TRIPS),
    ...fromCallbacks(LINKS),
    ...fromCallbacks(VIEWS),
  },
} satisfies Feature
