/**
 * Manages the membership of the mesh: its peers, sites and operators, the tokens that admit them, and the health of
 * their Raft groups. Start with join-tokens.ts for how a peer joins, and with show.ts for what the lists contain.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { CUTS } from './cuts.ts'
import { DIAL_BACKS } from './dial-back.ts'
import { JOIN_TOKENS } from './join-tokens.ts'
import { LOST_REMOVALS } from './lost-removals.ts'
import { OPERATORS } from './operators.ts'
import { SITE_OVERDRAFT } from './overdraw.ts'
import { RAFT } from './raft-handlers.ts'
import { ROUND_TRIPS } from './round-trips.ts'
import { LINKS } from './show-links.ts'
import { VIEWS } from './show.ts'
import { SIGNER_HANDLERS } from './signers.ts'
import { SITE_RIGHTS_HANDLERS } from './site-rights.ts'
import { SITE_WITNESS } from './site-witness.ts'
import { VIEWER_TOKENS } from './viewer-tokens.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...SIGNER_HANDLERS,
    ...CUTS,
    ...DIAL_BACKS,
    ...JOIN_TOKENS,
    ...OPERATORS,
    ...SITE_OVERDRAFT,
    ...SITE_RIGHTS_HANDLERS,
    ...SITE_WITNESS,
    ...VIEWER_TOKENS,
    ...RAFT,
    ...ROUND_TRIPS,
    ...LINKS,
    ...VIEWS,
  },
  loops: [LOST_REMOVALS],
} satisfies Feature<Context>
