/**
 * Defines the input and output of the administrator's placement program (`placement.command`), and applies its output
 * to a snapshot. The functions are pure.
 */
import { z } from 'zod'
import { clean } from '../../base/text.ts'
import type { Snapshot, SnapshotVm } from '../planner/snapshot.ts'

/**
 * The timeout of the administrator's placement program. `vm create` waits for the program, and has two seconds in
 * total.
 */
export const PROGRAM_MS = 1_000
/**
 * The size limit of the output of the administrator's placement program: a few thousand entries, which are validated
 * within a few ms.
 */
export const PROGRAM_BYTES_MAX = 256 * 1024

/**
 * The function that runs the administrator's placement program. It calls `done` once, with the program's standard
 * output or with its failure.
 */
export type PlacementProgram = (input: string, done: (result: ProgramResult) => void) => void
export type ProgramResult = { output: string } | { fault: string }

/**
 * The names of the host and VM that a score or veto of the placement program is about. An entry without `vm` applies to
 * all VMs.
 */
const place = { host: z.string(), vm: z.string().optional() }
const answer = z.strictObject({
  scores: z.array(z.strictObject({ ...place, points: z.number().min(-1_000).max(1_000) })).default([]),
  vetoes: z.array(z.strictObject({ ...place, why: z.string().default('') })).default([]),
})
export type Opinion = z.output<typeof answer>

export function inputOf(site: string, { hosts, vms }: Snapshot): string {
  const names = new Map(hosts.map(({ id, name }) => [id, name]))
  return `${JSON.stringify({
    schema: 1,
    site,
    hosts: hosts.map(({ capacity, labels = {}, name, state }) => ({ name, state, ...capacity, labels })),
    vms: vms.map(({ host = '', load, name, size }) => ({
      name,
      host: names.get(host) ?? null,
      ...size,
      coresUsed: load?.cpu?.at(-1) ?? null,
    })),
  })}\n`
}

/**
 * Parses the output of the administrator's placement program. Returns a string that describes the error if the output
 * is invalid.
 */
export function opinionIn(output: string): Opinion | string {
  try {
    const { data, error } = answer.safeParse(JSON.parse(output.trim() || '{}'))
    const [issue] = error?.issues ?? []
    return data ?? `its output is wrong at ${issue?.path.join('.') || 'the top'}: ${issue?.message}`
  } catch {
    return 'its output is not JSON'
  }
}

/**
 * Returns a function that adds the scores and vetoes of the administrator's placement program to a VM. A veto keeps a
 * VM from coming to a host, but never moves it away. Unknown names are ignored, because a VM may have been deleted.
 */
export function applying(
  { scores, vetoes }: Opinion,
  hosts: readonly { readonly id: string; readonly name: string }[],
): (vm: SnapshotVm) => SnapshotVm {
  const ids = new Map(hosts.map(({ id, name }) => [name, id]))
  const entries = Map.groupBy([...scores, ...vetoes], ({ vm }) => vm)
  return (vm) => {
    const own = [...(entries.get(undefined) ?? []), ...(entries.get(vm.name) ?? [])]
    if (own.length === 0) return vm
    const made = { ...vm, scores: new Map(vm.scores), refusals: new Map(vm.refusals) }
    for (const entry of own) {
      const host = ids.get(entry.host)
      if (host === undefined) continue
      if ('points' in entry) made.scores.set(host, (made.scores.get(host) ?? 0) + entry.points)
      else if (host !== vm.host && !made.refusals.has(host))
        made.refusals.set(
          host,
          `is vetoed by placement.command${entry.why && `: ${clean(entry.why).slice(0, 100)}`}`,
        )
    }
    return made
  }
}
