/**
 * Replaces the ids of peers by their names in the texts of an answer. Transports and logs know only ids. The operator's peer does this,
 * so it also holds for the texts of older peers.
 *
 * Invariant: fields that programs read keep their ids.
 */
import { PEER_IDS } from '../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import type { MeshState } from '../state/mesh.ts'
import { fullName, uniqueName } from '../state/peer-names.ts'

const TEXTS = ['why', 'error', 'text', 'cause', 'warning', 'warnings']
/** The fields of an answer that are searched for peer ids: the texts, and the nested views that contain more texts. */
const VISITED = [
  ...TEXTS,
  'vm',
  'vms',
  'jobs',
  'steps',
  'problems',
  'result',
  'copy',
  'unprotected',
  'forecast',
  'choice',
  'refusals',
]

export const withPeerNames = <T>(mesh: MeshState, outcome: Outcome<T>): Outcome<T> =>
  outcome.ok ? ok(visit(mesh, outcome.value, false) as T) : failed(withNames(mesh, outcome.failure))

function withNames<F extends object>(mesh: MeshState, failure: F): F {
  // Advice to repeat a command with an id is given where the name does not suffice, so that id stays.
  const text = JSON.stringify(failure).replaceAll(/"the same command with [^"]*/g, '')
  const names = (text.match(PEER_IDS) ?? []).flatMap((id) => {
    const name = nameOf(mesh, id)
    return name === undefined ? [] : [[id, name] as const]
  })
  return names.length === 0 ? failure : { ...failure, peerNames: Object.fromEntries(names) }
}

function visit(mesh: MeshState, value: unknown, isText: boolean): unknown {
  if (typeof value === 'string')
    return isText ? value.replaceAll(PEER_IDS, (id) => nameOf(mesh, id) ?? id) : value
  if (Array.isArray(value)) return value.map((each) => visit(mesh, each, isText))
  if (typeof value !== 'object' || value === null) return value
  let view = value as Readonly<Record<string, unknown>>
  for (const key of VISITED) {
    if (view[key] === undefined) continue
    const field = visit(mesh, view[key], TEXTS.includes(key))
    if (field !== view[key]) view = { ...view, [key]: field }
  }
  // The `refusal` of a plan's step is a whole `Failure`, not a text.
  const { refusal } = view
  return typeof refusal === 'object' && refusal !== null
    ? { ...view, refusal: withNames(mesh, refusal) }
    : view
}

/**
 * Returns the unique name of a peer, if known. Returns undefined for a removed peer whose name a replacement has taken,
 * because in a command that name would mean the replacement.
 */
function nameOf(mesh: MeshState, id: string): string | undefined {
  const full = fullName(mesh, id)
  const isTaken =
    full !== undefined &&
    mesh.peers[id] === undefined &&
    Object.keys(mesh.peers).some((other) => fullName(mesh, other) === full)
  return isTaken ? undefined : uniqueName(mesh, id)
}
