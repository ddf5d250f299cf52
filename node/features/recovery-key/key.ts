/** Handles `recovery-key set`, `show` and `revoke`. */
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { fingerprintOf } from '../../../protocols/signatures.ts'
import type { Routine } from '../../base/routine.ts'
import type { RecoveryKeyView } from '../../rpc/operations/recovery-key.ts'
import type { MeshState } from '../../state/mesh.ts'
import { nameOrId } from '../../state/peer-names.ts'
import { changeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { lacksRole } from '../../toolkit/own-rights.ts'
import type { Context, Handlers } from './context.ts'

export const RECOVERY_KEY = {
  *'recovery-key.show'(context) {
    yield* tryToCatchUp(context, 'mesh')
    return viewOf(context, namedKey(context))
  },

  *'recovery-key.set'(context, { params: { dryRun, key, sponsor } }) {
    yield* checkRights(context)
    const named = {
      key,
      by: context.config.identity.peer,
      atMs: Math.round(context.observation.time().nowMs),
      ...(sponsor !== undefined && { sponsor }),
    }
    yield* changeMesh(context, { kind: 'recovery-key', ...named }, dryRun)
    if (!dryRun) yield* note(context, key, 'named')
    return viewOf(context, named)
  },

  *'recovery-key.revoke'(context, { params: { dryRun } }) {
    yield* checkRights(context)
    const named = namedKey(context)
    yield* changeMesh(context, { kind: 'recovery-key', by: context.config.identity.peer, atMs: 0 }, dryRun)
    if (!dryRun) yield* note(context, named.key, 'revoked')
    return viewOf(context, named)
  },
} satisfies Handlers

type Named = NonNullable<MeshState['recoveryKey']>

function* checkRights(context: Context): Routine {
  yield* tryToCatchUp(context, 'mesh')
  refuseIf(lacksRole(context, 'a recovery key', 'admin'))
}

const namedKey = ({ agreement }: Context): Named =>
  agreement.mesh.state.recoveryKey ??
  refuse({ code: 'NOT_FOUND', what: 'recovery key', name: 'by this mesh' })

function* note(context: Context, key: string, change: 'named' | 'revoked'): Routine {
  context.ports.events.record('recovery-key', { fingerprint: fingerprintOf(key), change })
  yield* tryToCatchUp(context, 'mesh')
}

const viewOf = ({ agreement }: Context, { atMs, by, key }: Named): RecoveryKeyView => ({
  fingerprint: fingerprintOf(key),
  key: `ssh-ed25519 ${key}`,
  by: nameOrId(agreement.mesh.state, by),
  at: new Date(atMs).toISOString(),
})
