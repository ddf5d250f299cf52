/** Handles `image pin --copies` and `image copies`. ../images/pin.ts ends a pin. */
import { HOLDERS_TRIED_MAX } from '../../../protocols/limits.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { many } from '../../../protocols/wording/plural.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import type { CopiesView } from '../../rpc/views.ts'
import { type MeshPin, pinsOf } from '../../state/mesh-pins.ts'
import { siteNamed } from '../../state/mesh.ts'
import { ask } from '../../toolkit/ask.ts'
import { changeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { viewCopies } from '../images/copy-views.ts'
import { chooseHolders, keptPin, possibleHolders, soundHolders, whyUnable } from '../images/holder-choice.ts'
import { searchImage } from '../images/search.ts'
import { needsRepair, recentRefusals, subjectOfPin } from './repair.ts'
import type { Context, Handlers } from './context.ts'

/** The time after which `image copies` answers without the mesh's leader. */
const LEADER_MS = 5_000

export const COPY_COMMANDS = {
  *'image.copies.set'(context, { params: { copies, dryRun, name } }) {
    const { agreement, config, ports } = context
    const found = yield* findPinned(context, name)
    const terms = { ...found, copies, atMs: Math.round(ports.clock.wallMs()) }
    const hosts = possibleHolders(context, keptPin(context, { ...terms, keepers: [], damaged: [] }))
    if (copies > hosts.length)
      refuse({
        code: 'USAGE',
        why: `--copies ${copies}: only ${many(hosts.length, 'host')} may hold ${name}; witnesses may not, nor limited sites without a grant`,
        next: 'godwit peer list',
      })
    // A complete copy on this host is the first one, so that it is protected while the others are made.
    const self = config.identity.peer
    const isHolder = hosts.includes(self) && (yield* context.retention.remoteCopies.holdsAll([found.image]))
    const keepers = isHolder ? [self] : []
    yield* changeMesh(context, { kind: 'image-pin', ...terms, keepers }, dryRun)
    if (!dryRun) yield* tryToCatchUp(context, 'mesh')
    const pin = { keepers, damaged: [], ...agreement.mesh.state.pins?.[found.image], ...terms }
    const shown = dryRun ? chooseHolders(context, keptPin(context, pin)) : pin.keepers
    return viewCopies(context, { ...pin, keepers: shown })
  },

  /** Lists the pins. The mesh's leader answers if it can, because only the leader knows which hosts have failed. */
  *'image.copies'(context, { hops, params }) {
    const { leader, role, state } = context.agreement.mesh
    if (role !== 'leader' && leader !== undefined && hops === 0) {
      const asked = yield* attempt(
        ask(context, leader, 'image.copies', params, { hops, timeoutMs: LEADER_MS }),
      )
      if (asked.ok) return asked.value.map((view) => ({ ...view, name: nameHere(context, view) }))
    }
    return pinsOf(state)
      .filter(({ image }) => image === (params.image ?? image))
      .map((pin) => (role === 'leader' ? viewRepair(context, pin) : viewCopies(context, pin)))
  },
} satisfies Handlers

/** Finds the image to pin, and returns what the pin records of it. */
function* findPinned(
  context: Context,
  typed: string,
): Routine<Omit<MeshPin, 'atMs' | 'copies' | 'damaged' | 'keepers'>> {
  const { state } = context.agreement.mesh
  const { bytes, cloud, container, dataBytes, image, name, project, ...found } = yield* searchImage(
    context,
    typed,
  )
  // A pin keeps its site, because that site's trust decides which hosts may hold the image.
  const site = state.pins?.[image]?.site ?? siteNamed(state, found.site)?.id
  if (site === undefined) refuse({ code: 'NOT_FOUND', what: 'image', name: typed })
  const details = { ...(container && { container }), ...(cloud && { cloud }), ...(project && { project }) }
  return { image, name, site, bytes, dataBytes, ...details }
}

function nameHere(context: Context, { id, name }: CopiesView): string {
  const pin = context.agreement.mesh.state.pins?.[id]
  return pin === undefined ? name : viewCopies(context, pin).name
}

/** Shows a pin with what the leader knows: whether copies are being made, and why other hosts get none. */
function viewRepair(context: Context, pin: MeshPin): CopiesView {
  const view = viewCopies(context, pin)
  const subject = subjectOfPin(context, pin)
  const refusals = recentRefusals(context, subject)
  const sound = soundHolders(context, subject)
  const others = sound.length < pin.copies ? possibleHolders(context, subject) : [...refusals.keys()]
  const reasons = others.flatMap((host) => {
    const why = refusals.has(host) ? `has failed: ${refusals.get(host)}` : whyUnable(context, host)
    return why === undefined || sound.includes(host) ? [] : `${uniqueNameOf(context, host)} ${why}`
  })
  return {
    ...view,
    reasons: [...new Set([...view.reasons, ...reasons])].slice(0, HOLDERS_TRIED_MAX),
    copying: needsRepair(context, subject),
  }
}
