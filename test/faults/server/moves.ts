/**
 * A server whose database is written to moves there and back while it runs, and each move but the first four is struck at a moment that
 * the seed draws. Its client keeps its connection, no acknowledged row is lost, its clock is right, and its file system is whole.
 */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { JobView, MoveForecast, VmView } from '../../../node/rpc/views.ts'
import { random } from '../../../simulator/random.ts'
import { guestsOn } from '../../e2e/guests.ts'
import { must, type Peer, until } from '../../e2e/support.ts'
import { keepLogs } from '../kept-logs.ts'
import { BRIDGES, openScene, type Scene, VM } from './scene.ts'

const FAULTS = ['cut the link', 'kill the source', 'kill the destination'] as const
const PHASES = ['seeding', 'updating', 'readying', 'copying', 'copying', 'promising', 'taking'] as const
/** They show how true the forecasts are. */
const CALM_MOVES = 4
const FOR_MS = [500, 3_000, 15_000]
/** A guest that is struck in `copying` has sent up to so much of its memory. */
const INTO_COPYING_MS = 15_000
/** Also for all attempts after a fault. */
const MOVE_MS = 15 * 60_000
const CLOCK_S_MAX = 3
/** The root partition (test/guest/debian-server.sh). */
const ROOT_OFFSET = 193 * 1024 ** 2

type Fault = {
  readonly does: (typeof FAULTS)[number]
  readonly phase: string
  readonly afterMs: number
  readonly forMs: number
}
type Print = (line: string) => void

/** @param count Of moves that arrive. @returns Whether everything held. */
export async function moveServer(seed: number, count: number, print: Print): Promise<boolean> {
  const scene = await openScene()
  const dice = random(seed, 'server')
  try {
    void scene.client.write()
    let [from, to] = scene.mesh.peers as [Peer, Peer]
    for (let arrived = 0, tried = 0; arrived < count; tried++) {
      if (tried > 3 * count) throw new Error(`only ${arrived} of ${tried} moves have arrived`)
      const phase = dice.pick(PHASES)
      const afterMs = phase === 'copying' ? Math.round(dice() * INTO_COPYING_MS) : 0
      const fault =
        tried < CALM_MOVES ? undefined : { does: dice.pick(FAULTS), phase, afterMs, forMs: dice.pick(FOR_MS) }
      const { home, outcome } = await move(scene, from, to, fault)
      const waited = `the client waited ${(scene.client.longestWaitMs() / 1_000).toFixed(1)} s at most`
      print(`ok ${from.name} to ${to.name}  ${nameOf(fault)}  (${outcome}; ${waited})`)
      if (home !== to) continue
      arrived++
      ;[from, to] = [to, from]
    }
    const { acknowledged } = scene.client
    await checkFileSystem(scene, from)
    print(`seed ${seed}: ${count} moves, one connection, ${acknowledged} rows, file system whole`)
    return true
  } catch (error) {
    print(`FAILED ${(error as Error).message}\n       logs: ${keepLogs(scene.mesh)}`)
    return false
  } finally {
    await scene.close()
  }
}

const nameOf = (fault: Fault | undefined): string =>
  fault === undefined
    ? 'no fault'
    : `${fault.does} ${(fault.afterMs / 1_000).toFixed(0)} s into ${fault.phase}, for ${fault.forMs / 1_000} s`

async function move(
  scene: Scene,
  from: Peer,
  to: Peer,
  fault: Fault | undefined,
): Promise<{ home: Peer; outcome: string }> {
  const { mesh } = scene
  const order = {
    name: VM,
    to: to.name,
    mode: 'live',
    bridges: { [BRIDGES[from.name] ?? '']: BRIDGES[to.name] },
  }
  let expected: MoveForecast | undefined
  await until(
    'the move to be possible',
    async () => {
      const outcome = await mesh.try<MoveForecast>(from, 'vm.forecast', order)
      if (outcome.ok) expected = outcome.value
      return outcome.ok
    },
    MOVE_MS,
  )
  scene.client.longestWaitMs()
  const { job } = await mesh.ask<{ job: string }>(from, 'vm.move', order)
  const look = async (): Promise<JobView | undefined> => {
    const view = await mesh.try<JobView>(from, 'job.show', { name: job })
    return view.ok ? view.value : undefined
  }
  if (fault !== undefined) {
    const isDue = (view: JobView | undefined): boolean =>
      view?.state !== 'running' || LATER.slice(LATER.indexOf(fault.phase)).includes(view.phase)
    await until(`the move to be ${fault.phase}`, async () => isDue(await look()), MOVE_MS)
    await sleep(fault.afterMs)
    await strike(scene, fault, from, to)
  }
  let home: Peer | undefined
  const isOver = async (): Promise<boolean> =>
    (await look())?.state !== 'running' && (home = await homeOf(scene)) !== undefined
  await until('the move to be decided', isOver, MOVE_MS)
  await checkServer(scene)
  const view = await look()
  const outcome =
    home === from
      ? `stayed: ${view?.error || 'cancelled'}`
      : fault === undefined
        ? compared(view, expected)
        : 'moved'
  return { home: home as Peer, outcome }
}

/** Some phases are too short to be seen: the fault then strikes in the next. */
const LATER = ['seeding', 'updating', 'readying', 'copying', 'promising', 'offering', 'taking', 'taken']

function compared(job: JobView | undefined, expected: MoveForecast | undefined): string {
  if (job === undefined || expected === undefined) return 'moved'
  const seconds = (Date.parse(job.endedAt ?? '') - Date.parse(job.startedAt)) / 1_000
  const mib = (bytes: number): string => (bytes / 1024 ** 2).toFixed(1)
  return (
    `${mib(job.wireBytes)} MiB in ${seconds.toFixed(1)} s and ${job.result['rounds']} rounds, paused ${job.standstillMs} ms; ` +
    `predicted ${mib(expected.wireBytes)}, ${expected.seconds}, ${expected.rounds}, ${(expected.downtimeSeconds ?? 0) * 1_000}`
  )
}

async function strike({ lab, mesh }: Scene, { does, forMs }: Fault, from: Peer, to: Peer): Promise<void> {
  const peer = does === 'kill the source' ? from : to
  await (does === 'cut the link' ? lab.down() : mesh.kill(peer))
  await sleep(forMs)
  await (does === 'cut the link' ? lab.up() : mesh.up(peer))
}

/** Where both hosts say that it runs, once no move has it and no other QEMU is left. */
async function homeOf({ mesh }: Scene): Promise<Peer | undefined> {
  const lists = await Promise.all(mesh.peers.map((peer) => mesh.try<VmView[]>(peer, 'vm.list')))
  const views = lists.map((list) => (list.ok ? list.value.find(({ name }) => name === VM) : undefined))
  const host = views[0]?.host
  const isSettled = views.every((vm) => vm?.state === 'running' && vm.host === host && vm.job === '')
  const guests = (await Promise.all(mesh.peers.map(guestsOn))).flat()
  return isSettled && guests.length === 1 ? mesh.peers.find(({ name }) => name === host) : undefined
}

async function checkServer({ client }: Scene): Promise<void> {
  const { acknowledged } = client
  const rows = await client.ask(`select count(*) from sales where number <= ${acknowledged}`)
  if (rows === undefined) throw new Error(`the client has lost its connection: ${client.lost}`)
  if (Number(rows) !== acknowledged) throw new Error(`${rows} of ${acknowledged} acknowledged rows are there`)
  await until("the server's clock to be right", async () => {
    const seconds = Number(await client.ask('select extract(epoch from clock_timestamp())'))
    return Math.abs(seconds - Date.now() / 1_000) < CLOCK_S_MAX
  })
}

async function checkFileSystem({ client, id, mesh }: Scene, home: Peer): Promise<void> {
  client.close()
  // It takes 15 s. A service that hangs, such as the guest agent, delays it by 90 s.
  must(await mesh.godwit(home, ['vm', 'stop', VM, '--timeout', '1m'], { limitMs: MOVE_MS }))
  const run = promisify(execFile)
  const raw = join(mesh.folder, 'disk.raw')
  await run('qemu-img', ['convert', '-O', 'raw', join(home.folder, 'disks', 'vms', id, 'disk0.qcow2'), raw])
  await run('e2fsck', ['-fn', `${raw}?offset=${ROOT_OFFSET}`])
}
