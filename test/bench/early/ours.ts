/**
 * Boots the server with `vm failover --early` on empty hosts behind the slow link:
 *
 *   home has the VM ─▶ vault gets its replica ─▶ home is lost ─▶ the host `early` starts the VM, and is lost
 *                                                             ─▶ vault drills ─▶ the host `recorded` starts the VM
 *
 * The guest never runs before the replica is made, so the replica is exactly the disk from which stock QEMU boots. Each empty host is
 * used once, because it keeps the chunks that it has fetched.
 */
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { PointView } from '../../../node/rpc/operations/points.ts'
import { itemOf, names, type Peer, until } from '../../e2e/support.ts'
import { linkBytes } from '../migrate/link-bytes.ts'
import { Hosts } from './hosts.ts'
import {
  type Boot,
  guestCpuSeconds,
  MACHINE,
  openLans,
  secondsSince,
  settle,
  SLOW_MS,
  untilCommit,
} from './setting.ts'

type Name = 'command' | 'early' | 'recorded'
type Print = (line: string) => void

const VM = 'db'
const LOOK_MS = 1_000
/** A drill tries the check until the first commit. The long interval keeps the check out of the measured boots. */
const HEALTH = [
  '--health',
  'grep -q has /dev/shm/ledger',
  '--health-interval',
  '1h',
  '--health-restarts',
  '0',
]

/** @param chosen Each `command` is a further start of which only the command is timed. */
export async function* measureOurs(
  image: string,
  chosen: readonly Name[],
  print: Print,
): AsyncGenerator<[Name, Boot]> {
  const hostNames = chosen.map((name, at) => `${name}${at}`)
  const hosts = new Hosts(await openLans(['vault', 'home'], hostNames))
  try {
    const vault = await hosts.add('origin', 'vault')
    const home = await hosts.add('origin', 'home')
    const spares: [Name, Peer][] = []
    for (const [at, name] of chosen.entries()) spares.push([name, await hosts.add('far', `${name}${at}`)])
    await hosts.mesh.form(...hosts.mesh.peers)
    await hosts.type(vault, `image import server ${image}`)
    print('the image is imported')
    const id = await replicate(hosts, home, vault)
    await lose(hosts, home)
    print('the VM has a replica, and its host is lost')
    for (const [name, spare] of spares) {
      if (name === 'recorded') {
        await hosts.type(vault, `site recover ${home.site} --to ${vault.site} --drill`)
        await until(
          'the clone to be deleted',
          () => names(join(vault.folder, 'disks', 'bases')).length === 0,
          SLOW_MS,
        )
        print('the drill has ended')
      }
      yield [name, await failOver(hosts, id, spare, name !== 'command')]
      await lose(hosts, spare)
    }
  } catch (error) {
    throw hosts.withLogs(error)
  } finally {
    await hosts.close()
  }
}

/** @returns The id of a VM that is wanted running at `home`, and whose only replica is its untouched disk. */
async function replicate(hosts: Hosts, home: Peer, vault: Peer): Promise<string> {
  const { mesh } = hosts
  await hosts.type(home, `image pull ${vault.site}/server`)
  const spec = JSON.stringify({ name: VM, ...MACHINE, disks: [{ image: 'server' }] })
  const { id } = itemOf<{ id: string }>(await hosts.type(home, 'vm create -f - --no-start -o json', spec))
  await hosts.type(home, ['vm', 'set', VM, ...HEALTH])
  await hosts.type(home, `vm protect ${VM} --replica ${vault.name} --rpo 10s`)
  const hasReplica = async (): Promise<boolean> => {
    const listed = await mesh.try<{ points: PointView[] }>(vault, 'point.list', { name: id })
    return listed.ok && listed.value.points.some(({ holders }) => holders.includes(vault.name))
  }
  await until('a replica', hasReplica, SLOW_MS)
  await hosts.type(home, `vm protect ${VM} --none --yes`)
  // A failover starts only a VM that was wanted running.
  await mesh.ask(home, 'vm.start', { name: VM })
  for (const peer of mesh.peers)
    await until(`${peer.name} to know of the start`, async () => {
      const listed = await mesh.try<{ id: string; wanted: string }[]>(peer, 'vm.list')
      return listed.ok && listed.value.some((vm) => vm.id === id && vm.wanted === 'running')
    })
  return id
}

/** The host's data is deleted, because the run needs its room. */
async function lose(hosts: Hosts, peer: Peer): Promise<void> {
  await hosts.switchOff(peer)
  for (const name of ['disks', 'store']) rmSync(join(peer.folder, name), { recursive: true, force: true })
}

/** Starts a fork, so that the original VM stays lost and can fail over again. */
async function failOver(hosts: Hosts, id: string, spare: Peer, boots: boolean): Promise<Boot> {
  const { lab, mesh } = hosts
  const line = `vm failover ${id} --as ${VM} --to ${spare.name} --yes --early`
  // A failover is refused until the host counts as lost. That wait is not part of the boot.
  const order = { name: id, as: VM, to: spare.name }
  await until(
    'the host to count as lost',
    async () => (await mesh.try(spare, 'vm.failover.plan', order)).ok,
    120_000,
  )

  await settle()
  const bytesBefore = await linkBytes(lab)
  const startMs = performance.now()
  await hosts.type(spare, line)
  const startedS = secondsSince(startMs)
  const machines = join(spare.folder, 'machines')
  const [fork] = names(machines)
  if (fork === undefined) throw new Error(`the failover has started no guest on ${spare.name}`)
  if (!boots) return { seconds: startedS, guestCpuS: 0, startedS }
  const booting = new AbortController()
  const pauses = watchPauses(hosts, spare, fork, booting.signal)
  await untilCommit(join(machines, fork, 'serial.log')).finally(() => booting.abort())
  const seconds = secondsSince(startMs)
  const guestCpuS = guestCpuSeconds(Number(readFileSync(join(machines, fork, 'pid'), 'utf8')))
  const wireBytes = (await linkBytes(lab)) - bytesBefore
  return { seconds, guestCpuS, wireBytes, startedS, pausedS: await pauses }
}

/** @returns The seconds for which the VM was paused until the signal, by one look each second. */
async function watchPauses(hosts: Hosts, host: Peer, vm: string, signal: AbortSignal): Promise<number> {
  let pausedS = 0
  while (!signal.aborted) {
    const lookedMs = performance.now()
    await sleep(LOOK_MS)
    if ((await hosts.view(host, vm))?.state === 'paused') pausedS += secondsSince(lookedMs)
  }
  return pausedS
}
