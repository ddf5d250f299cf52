/**
 * The loop by which the mesh's leader gives each pin and each fleet the holders that ../images/holder-choice.ts chooses.
 *
 *   choose ─▶ ask the new hosts, until each has a complete copy ─▶ record the holders, which releases surplus copies
 *                └─ a host fails ─▶ choose without it, for a time that doubles with each failure
 *
 * Before a copy is released, the holders that stay and that answer look at their stores.
 * The loop sends nothing while the recorded holders are the chosen ones.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { HOLDERS_TRIED_MAX } from '../../../protocols/limits.ts'
import { refuse } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import type { MeshCommand } from '../../state/mesh-machine.ts'
import { type MeshPin, pinsOf } from '../../state/mesh-pins.ts'
import { ask } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import { proposeMesh } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { askToKeep, keepAt, type Keeping, keptRevisions, KEEP_MS } from '../fleets/revision-copies.ts'
import { revisionsOf } from '../fleets/revisions.ts'
import {
  chooseHolders,
  type Kept,
  keptPin,
  nextHolders,
  soundHolders,
  whyUnable,
  withPresentHolders,
} from '../images/holder-choice.ts'
import type { Context } from './context.ts'

/** A pin or a fleet's revision, with the two steps in which they differ. */
type Subject = Kept & {
  readonly key: string
  readonly keepAt: (hosts: readonly PeerId[]) => Routine<Keeping>
  readonly record: (keepers: PeerId[], damaged: PeerId[]) => MeshCommand
}

type Refusal = { readonly why: string; readonly pauseMs: number; readonly untilMs: number }

/** The first and the longest time for which a host that has failed to fetch a copy is not asked again. */
const PAUSE_MS = 60_000
const PAUSE_MS_MAX = 3_600_000

/** The latest failure of each host, by the key of the subject. */
const refusalsAt = memory<Map<string, Map<PeerId, Refusal>>, Context>(() => new Map())

export const HOLDERS: Loop<Context> = {
  name: 'image-holders',
  on: 'mesh-leader',
  due(context) {
    const subjects = subjectsOf(context)
    const refusals = refusalsAt(context)
    for (const key of refusals.keys()) if (!subjects.some((each) => each.key === key)) refusals.delete(key)
    return subjects.filter((subject) => needsRepair(context, subject)).map(({ key }) => key)
  },
  delayMs: 1_000,
  retryMs: PAUSE_MS,
  *run(context, key) {
    const current = (): Subject | undefined => subjectsOf(context).find((each) => each.key === key)
    const before = current()
    const fetched = before === undefined ? [] : yield* fetchCopies(context, before)
    const { confirmed, refusals } = yield* checkStaying(context, current(), fetched)
    // The holders or the number of copies may have changed while the hosts were asked.
    const subject = current()
    if (subject === undefined) return
    const chosen = nextHolders(context, subject, fetched)
    const mayRelease = chosen.every(
      (host) => confirmed.includes(host) || whyUnable(context, host) !== undefined,
    )
    const keepers = mayRelease ? chosen : withPresentHolders(context, subject, chosen)
    const damaged = subject.damaged.filter((host) => keepers.includes(host) && !fetched.includes(host))
    if (!isSameSet(keepers, subject.keepers) || !isSameSet(damaged, subject.damaged))
      yield* proposeMesh(context, subject.record(keepers, damaged))
    const [refusal] = refusals
    if (refusal !== undefined)
      refuse({ code: 'USAGE', why: `${refusal.peer} cannot confirm its copy: ${refusal.why}` })
  },
  end: (context) => refusalsAt(context).clear(),
}

export const needsRepair = (context: Context, subject: Subject): boolean =>
  hostsToAsk(context, subject).length > 0 || !isSameSet(nextHolders(context, subject, []), subject.keepers)

/** Returns the hosts that have lately failed to fetch a copy, each with its reason. */
export function recentRefusals(context: Context, { key }: Subject): Map<PeerId, string> {
  const nowMs = context.ports.clock.nowMs()
  const all = [...(refusalsAt(context).get(key) ?? [])]
  return new Map(all.filter(([, { untilMs }]) => untilMs > nowMs).map(([host, { why }]) => [host, why]))
}

/** The key of a pin has its time, so that pinning again tries every host at once. */
export const subjectOfPin = (context: Context, pin: MeshPin): Subject => ({
  ...keptPin(context, pin),
  key: `${pin.image} ${pin.atMs}`,
  keepAt: (hosts) =>
    askToKeep(context, hosts, (host) =>
      ask(context, host, 'image.keep', { image: pin.image }, { timeoutMs: KEEP_MS }),
    ),
  record: (keepers, damaged) => ({ kind: 'image-keepers', image: pin.image, keepers, damaged }),
})

const subjectsOf = (context: Context): Subject[] => [
  ...pinsOf(context.agreement.mesh.state).map((pin) => subjectOfPin(context, pin)),
  ...keptRevisions(context).map(({ fleet, kept, listed }): Subject => ({
    ...kept,
    key: `${fleet} ${listed.number}`,
    *keepAt(hosts) {
      const { revision } = yield* revisionsOf(context).load(listed)
      const [from] = revisionsOf(context).holders(listed)
      return yield* keepAt(context, listed.file, revision, hosts, from)
    },
    record: (keepers) => ({ kind: 'fleet-keepers', name: fleet, number: listed.number, keepers }),
  })),
]

function hostsToAsk(context: Context, subject: Subject): PeerId[] {
  const refused = [...recentRefusals(context, subject).keys()]
  // So many failures mean that no source has the data, and the other hosts of a large mesh would fail as well.
  if (refused.length >= HOLDERS_TRIED_MAX) return []
  const sound = soundHolders(context, subject)
  return chooseHolders(context, subject, refused).filter((host) => !sound.includes(host))
}

/** Asks the chosen hosts once, notes their failures, and returns the hosts whose copies are complete. */
function* fetchCopies(context: Context, subject: Subject): Routine<PeerId[]> {
  const hosts = hostsToAsk(context, subject)
  if (hosts.length === 0) return []
  const { fetched, refusals } = yield* subject.keepAt(hosts)
  const known = refusalsAt(context).get(subject.key) ?? new Map<PeerId, Refusal>()
  refusalsAt(context).set(subject.key, known)
  for (const host of fetched) known.delete(host)
  for (const { id, why } of refusals) {
    const pauseMs = Math.min(PAUSE_MS_MAX, 2 * (known.get(id)?.pauseMs ?? PAUSE_MS / 2))
    known.set(id, { why, pauseMs, untilMs: context.ports.clock.nowMs() + pauseMs })
  }
  return fetched
}

/**
 * Asks the holders that would stay to confirm their copies, if another holder would be released. A holder finds damage
 * by itself only once an hour. It repairs its copy before it confirms it.
 */
function* checkStaying(
  context: Context,
  subject: Subject | undefined,
  fetched: readonly PeerId[],
): Routine<{ confirmed: readonly PeerId[]; refusals: Keeping['refusals'] }> {
  const { peers } = context.agreement.mesh.state
  const staying = subject === undefined ? [] : nextHolders(context, subject, fetched)
  const releases = subject?.keepers.some((host) => host in peers && !staying.includes(host))
  if (subject === undefined || !releases) return { confirmed: fetched, refusals: [] }
  const asked = staying.filter((host) => !fetched.includes(host) && whyUnable(context, host) === undefined)
  const answers = yield* subject.keepAt(asked)
  return { confirmed: [...fetched, ...answers.fetched], refusals: answers.refusals }
}

const isSameSet = (a: readonly PeerId[], b: readonly PeerId[]): boolean =>
  a.length === b.length && a.every((host) => b.includes(host))
