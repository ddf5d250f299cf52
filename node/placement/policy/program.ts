/** What the administrator's program reads and answers (`placement.command`), and what its answer changes in a snapshot. Pure. */
import { z } from 'zod'
import { clean } from '../../base/text.ts'
import type { Snapshot, SnapshotVm } from '../planner/snapshot.ts'

/** `vm create` waits for it, and has two seconds in all. */
export const PROGRAM_MS = 1_000
/** Some thousand entries, which are checked within a few ms. */
export const PROGRAM_BYTES_MAX = 256 * 1024

/** Port. `done` is called once: with the program's standard output, or with how it has failed. */
export type PlacementProgram = (input: string, done: (result: ProgramResult) => void) => void
export type ProgramResult = { output: string } | { fault: string }

/** By names. Without `vm` it holds for all VMs. */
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

/** A text says what is wrong with the output. */
export function opinionIn(output: string): Opinion | string {
  try {
    const { data, error } = answer.safeParse(JSON.parse(output.trim() || '{}'))
    const [issue] = error?.issues ?? []
    return data ?? `its output is wrong at ${issue?.path.join('.') || 'the top'}: ${issue?.message}`
  } catch {
    return 'its output is not JSON'
  }
}

/** A veto keeps a VM from coming to a host, and sends none away. Unknown names are ignored: a VM may have been deleted. */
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
