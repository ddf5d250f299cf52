/** Gives a running guest more CPUs and memory (node/vm/growth.ts), as layouts/four.ts would have them. Each step may be repeated. */
import { z } from 'zod'
import type { VmSpec } from '../../vm/spec.ts'
import { qemuFailure } from '../common/failures.ts'
import { poll } from '../common/waits.ts'
import type { GuestAgent } from './guest-agent.ts'
import type { Qmp } from './qmp.ts'

/** For the guest's kernel to find what was plugged in. */
const NOTICE_MS = 5_000
const MIB = 1024 ** 2

const sockets = z.array(
  z.object({ type: z.string(), props: z.record(z.string(), z.number()), 'qom-path': z.string().optional() }),
)
const modules = z.array(z.object({ data: z.object({ slot: z.number(), size: z.number() }) }))
const units = z.array(z.looseObject({ online: z.boolean() }))

export async function grow(qmp: Qmp, { cpus, name, pluggedMiB = [] }: VmSpec): Promise<void> {
  const all = sockets.parse(await qmp.execute('query-hotpluggable-cpus'))
  const present = modules.parse(await qmp.execute('query-memory-devices'))
  // The peer has died in an earlier growth, and the spec has changed since.
  if (
    present.some(({ data }) => data.size !== (pluggedMiB[data.slot] ?? 0) * MIB) ||
    all.filter((each) => each['qom-path']).length > cpus
  )
    throw qemuFailure(name, 'it has got other CPUs or memory in an interrupted change; restart it')
  // In the order of a machine that starts with them.
  const wanted = all
    .toSorted((a, b) => Number(a.props['core-id']) - Number(b.props['core-id']))
    .slice(0, cpus)
  for (const [at, socket] of wanted.entries())
    if (socket['qom-path'] === undefined)
      await qmp.execute('device_add', { driver: socket.type, id: `cpu${at}`, ...socket.props })
  for (const [at, sizeMiB] of [...pluggedMiB.entries()].slice(present.length)) {
    const memdev = `memory${at}`
    await qmp.execute('object-del', { id: memdev }).catch(() => {})
    await qmp.execute('object-add', { 'qom-type': 'memory-backend-ram', id: memdev, size: sizeMiB * MIB })
    await qmp.execute('device_add', { driver: 'pc-dimm', id: `dimm${at}`, memdev, slot: at })
  }
}

/** Debian leaves new CPUs offline. A guest without an agent needs a rule of its own for that. */
export async function bringOnline(
  agent: Pick<GuestAgent, 'execute'>,
  { cpus, pluggedMiB }: VmSpec,
): Promise<void> {
  const online = async (what: string, key: string, id: string): Promise<number> => {
    const all = units.parse(await agent.execute(`guest-get-${what}`))
    const off = all.filter((each) => !each.online).map((each) => ({ [id]: each[id], online: true }))
    if (off.length > 0) await agent.execute(`guest-set-${what}`, { [key]: off })
    return all.length
  }
  await poll(NOTICE_MS, async () => (await online('vcpus', 'vcpus', 'logical-id')) >= cpus)
  if (pluggedMiB !== undefined) await online('memory-blocks', 'mem-blks', 'phys-index')
}
