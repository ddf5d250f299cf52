/**
 * Hot-plugs CPUs and memory into a running guest (node/vm/growth.ts), in the arrangement of layouts/four.ts. Each step
 * is idempotent.
 */
import { z } from 'zod'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { qemuFailure } from '../common/failures.ts'
import { poll } from '../common/waits.ts'
import type { GuestAgent } from './agent/guest-agent.ts'
import type { Qmp } from './qmp.ts'

/** The time that the guest's kernel gets to detect hot-plugged CPUs. */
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
  // The plugged devices can contradict the spec if the peer died during an earlier hot-plug, and the spec has changed
  // since.
  if (
    present.some(({ data }) => data.size !== (pluggedMiB[data.slot] ?? 0) * MIB) ||
    all.filter((each) => each['qom-path']).length > cpus
  )
    throw qemuFailure(name, 'it has got other CPUs or memory in an interrupted change; restart it')
  // The CPUs are plugged in the order that a machine has when it starts with them.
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

/**
 * Has the guest agent bring hot-plugged CPUs and memory online, because Debian leaves new CPUs offline. A guest without
 * an agent needs its own rule for that.
 */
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
