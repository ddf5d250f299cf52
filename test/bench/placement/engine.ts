/**
 * The product's planner behind the line protocol of the placement benchmark (docs/internals/benchmarks.md): one JSON request a line, one answer.
 * It only translates. What a request does not say is as in DEFAULT_POLICY, and it plans after every sample, as a site's leader does.
 */
import { createInterface } from 'node:readline'
import { plan } from '../../../node/placement/planner/plan.ts'
import { DEFAULT_POLICY, type Policy } from '../../../node/placement/planner/policy.ts'
import { after } from '../../../node/placement/planner/replay.ts'
import type { HostState, Snapshot } from '../../../node/placement/planner/snapshot.ts'
import { reasonText, type Step } from '../../../node/placement/planner/steps.ts'

type Sized = { name: string; cpus: number; memoryMiB: number; diskGiB?: number }
type Site = {
  follow?: boolean
  policy: { goal: 'balance' | 'pack' } & Partial<
    Record<'tolerance' | 'maxMoves' | 'pricePerGiB' | 'overcommit' | 'spare' | 'wakeSamples', number>
  >
  hosts: (Sized & { state?: HostState })[]
  vms: (Sized & { host?: string; apart?: string })[]
}

const SAMPLE_MS = 5 * 60_000

const snapshotOf = ({ hosts, vms }: Site): Snapshot => ({
  hosts: hosts.map(({ cpus, diskGiB = Infinity, memoryMiB, name, state = 'awake' }) => ({
    id: name,
    name,
    state,
    capacity: { cpus, memoryMiB, diskBytes: diskGiB * 2 ** 30 },
    maySleep: true,
  })),
  vms: vms.map(({ apart, cpus, diskGiB = 0, host, memoryMiB, name }) => ({
    id: name,
    name,
    size: { cpus, memoryMiB, diskBytes: diskGiB * 2 ** 30 },
    ties: apart === undefined ? [] : [{ kind: 'apart', group: apart, by: 'host' }],
    ...(host !== undefined && { host }),
  })),
})

const policyOf = ({ follow, policy: { goal, maxMoves, spare, ...same } }: Site): Policy => ({
  ...DEFAULT_POLICY,
  goals: [
    ...DEFAULT_POLICY.goals,
    ...(spare ? (['spare'] as const) : []),
    ...(goal === 'pack' ? (['power'] as const) : follow ? [] : (['evenness'] as const)),
  ],
  keepsSpare: Boolean(spare),
  ...(maxMoves !== undefined && { movesMax: maxMoves, tolerance: 0 }),
  ...same,
})

/** Keeps the history of a site. The rest of a plan waits for the hosts that it wakes. */
function follower(site: Site): (shares: number[]) => readonly Step[] {
  const policy = policyOf(site)
  const window = policy.windowMs / SAMPLE_MS
  const lines = site.vms.map(() => new Float32Array(window))
  const loads = lines.map((cpu) => ({ cpu }))
  const { hosts, vms } = snapshotOf(site)
  let snapshot: Snapshot = {
    hosts,
    vms: vms.map((vm, at) => ({ ...vm, load: loads[at]! })),
    stepMs: SAMPLE_MS,
  }
  let samples = 0
  let readyAt = 0
  let waiting = [] as Step[]
  return (shares) => {
    samples++
    for (const [at, line] of lines.entries()) {
      line.copyWithin(0, 1)[window - 1] = shares[at]! * site.vms[at]!.cpus
      if (samples <= window) loads[at]!.cpu = line.subarray(-samples)
    }
    if (waiting.length === 0 && samples >= readyAt) waiting = [...plan(snapshot, policy).steps]
    const wakes = waiting.filter(({ kind }) => kind === 'wake').length
    if (wakes > 0) readyAt = samples + (site.policy.wakeSamples ?? 0)
    const steps = waiting.splice(0, samples < readyAt ? wakes : waiting.length)
    snapshot = after(snapshot, steps, SAMPLE_MS)
    return steps
  }
}

export function engine(): (request: Site | { cpu: number[] }) => object {
  let follow: ReturnType<typeof follower>
  const stepsFor = (request: Site | { cpu: number[] }): readonly Step[] => {
    if ('cpu' in request) return follow(request.cpu)
    if (!request.follow) return plan(snapshotOf(request), policyOf(request)).steps
    follow = follower(request)
    return []
  }
  return (request) => ({
    steps: stepsFor(request).map((step) => ({
      ...(step.kind === 'move' ? { vm: step.vm, to: step.to } : { [step.kind]: step.host }),
      why: reasonText(step.reason),
    })),
  })
}

if (import.meta.main) {
  const answer = engine()
  for await (const line of createInterface({ input: process.stdin }))
    console.log(JSON.stringify(answer(JSON.parse(line))))
}
