/**
 * Defines the parts of the peer that this feature can use. The feature may import only the features named here.
 *
 * Other features may import: join-tokens.ts, log-holders.ts, metering.ts, raft-handlers.ts, show.ts, signers.ts,
 * site-witness.ts, vote-heirs.ts.
 */
import type { StoreDamage } from '../../../protocols/telemetry/messages.ts'
import type { Context as OfPeer, HandlersOf } from '../../toolkit/context.ts'
import type { RoomView } from '../../rpc/views.ts'

export type Context = OfPeer & {
  readonly retention: { readonly quota: { view(): RoomView }; damageReport(): StoreDamage | undefined }
}
export type Handlers = HandlersOf<Context>
