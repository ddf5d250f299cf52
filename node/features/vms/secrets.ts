/**
 * Manages the sealed secrets in a VM's user data: handles `vm seal`, and checks that the destination of a move can open
 * them.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { type Routine, sleep, suspend, waitFor } from '../../base/routine.ts'
import type { Params } from '../../rpc/operations.ts'
import { projectOf } from '../../state/access/projects.ts'
import { namesSigners } from '../../state/access/signers.ts'
import type { SiteVm } from '../../state/site.ts'
import { ask } from '../../toolkit/ask.ts'
import { atHost } from '../../toolkit/forwarding.ts'
import { audienceOf, whyTooLong } from '../../vm/user-data/envelope.ts'
import { splitSealed, withSealed } from '../../vm/user-data/sealed-user-data.ts'
import { fillSecrets } from '../../vm/user-data/secret-filling.ts'
import { storedUserData } from './user-data.ts'
import type { Context, Handlers } from './context.ts'

const LOOK_MS = 100
const RESTORED_MS = 8_000

export const VM_SECRETS = {
  *'vm.seal'(context, call) {
    const vm = yield* atHost(context, call)
    return yield* addEnvelope(context, vm, call.params)
  },

  *'secrets.share'({ secrets }, { params: { envelope, host } }) {
    return { envelope: yield* suspend<string | undefined>((resume) => secrets.share(envelope, host, resume)) }
  },

  *'secrets.hand-over'({ agreement: { mesh }, config, secrets }, { params: { envelope, host } }) {
    const { site = '', spareFrom } = mesh.state.peers[host] ?? {}
    const { escrow = [], name } = mesh.state.sites[site] ?? {}
    // Only a site with signers knows which of the peers that the mesh lists for it are its own.
    const keepers = [spareFrom, ...(namesSigners(mesh.state, site) ? [] : escrow)]
    const isDue = keepers.includes(config.identity.site) && name === audienceOf(envelope).site
    if (!isDue) return {}
    return { envelope: yield* suspend<string | undefined>((resume) => secrets.add(envelope, host, resume)) }
  },

  *'secrets.check'({ secrets }, { params }) {
    yield* waitFor((done) => secrets.open(params, [params.envelope], done))
    return {}
  },
} satisfies Handlers

/** Returns a VM's user data. A host stores that of a restored VM a moment after the VM has appeared in the log. */
function* awaitUserData(context: Context, { id, origin }: SiteVm): Routine<string | undefined> {
  for (let waitedMs = 0; ; waitedMs += LOOK_MS) {
    const stored = yield* storedUserData(context, id)
    if (stored !== undefined || origin?.userData === undefined || waitedMs >= RESTORED_MS) return stored
    yield* sleep(LOOK_MS)
  }
}

function* addEnvelope(context: Context, vm: SiteVm, params: Params<'vm.seal'>) {
  const { id, name } = vm
  const stored = yield* awaitUserData(context, vm)
  // Sealing is refused during a move, because the destination may already have fetched the user data. The move may have
  // begun during the read, or be known only to the log after a restart.
  const move = context.moves.activeMove(id) ?? context.agreement.site.state.vms[id]?.move?.m
  if (move !== undefined) refuse({ code: 'BUSY', vm: name, by: `move ${move}` })
  if (stored === undefined) refuse({ code: 'NOT_FOUND', what: 'user data of vm', name })
  const { envelopes, text } = splitSealed(stored)
  const { site } = audienceOf(params.envelope)
  const kept = [...envelopes.filter((each) => audienceOf(each).site !== site), params.envelope]
  const next = kept.reduce(withSealed, text)
  const filled = fillSecrets(text, new Map(params.secrets.map((each) => [each, ''])))
  const why = 'why' in filled ? filled.why : whyTooLong(next)
  if (why !== undefined) refuse({ code: 'USAGE', why })
  const answer = { name, sites: kept.map((each) => audienceOf(each).site).toSorted() }
  if (params.dryRun) return answer
  yield* waitFor((done) => context.ports.userData.put(id, next, done))
  context.vms.resetFailures(id)
  return answer
}

/** Fails unless the destination can open the VM's secrets. It runs on the VM's host, before a move changes anything. */
export function* checkSecretsAt(
  context: Context,
  vm: SiteVm,
  to: { readonly site: string; readonly host: PeerId },
): Routine {
  const { id, name } = vm
  const { envelopes } = splitSealed((yield* storedUserData(context, id)) ?? '')
  if (envelopes.length === 0) return
  const site = context.agreement.mesh.state.sites[to.site]?.name ?? to.site
  const envelope = envelopes.find((each) => audienceOf(each).site === site)
  if (envelope === undefined) refuse({ code: 'SEALED', vm: name, site, why: 'site' })
  yield* ask(context, to.host, 'secrets.check', { vm: id, name, project: projectOf(vm), envelope })
}
