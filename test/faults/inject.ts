/**
 * One move with one fault:
 *
 *   a host halts before the step ──▶ the fault ──▶ it goes on ──▶ after `forMs` the fault is repaired ──▶ the move is decided ──▶ checks
 *
 * @returns What is wrong afterwards; undefined when the move ended before that step, as on a busy machine.
 */
import { existsSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { JobView, StatusView, VmView } from '../../node/rpc/views.ts'
import { machineFolder, readProcesses } from '../../node/drivers/common/machine-folder.ts'
import { type Mesh, type Peer, until } from '../e2e/support.ts'
import { leftovers } from './leftovers.ts'
import type { End, Injection } from './plan.ts'
import type { Scene } from './scene.ts'

const START_MS = 60_000
/** Until a host is at the step. */
const STEP_MS = 60_000
/** From the repair until the move has ended, one way or the other: peers have answered each other again, and tried three times. */
const DECIDED_MS = 90_000
/** From there until nothing is left. */
const CLEAN_MS = 30_000
/** What shows that it goes on. */
const COUNTS = 5

export type Result = { readonly faults: readonly string[]; readonly outcome: string }

export async function inject(
  scene: Scene,
  injection: Injection,
  to: (others: Peer[]) => Peer,
): Promise<Result | undefined> {
  const { mesh, vm, witness } = scene
  let home: VmView | undefined
  await until(
    'all hosts to know where the guest runs',
    async () => (home = await placeOf(scene)) !== undefined,
  )
  const source = mesh.peers.find(({ name }) => name === home?.host) as Peer
  const hosts = { source, destination: to(mesh.peers.filter((each) => each !== source)) }
  const { mode, step, forMs } = injection
  const leader = await scene.leader()
  const before = witness.begin()
  const halted = hosts[step.at]
  arm(halted, step.step)
  const order = { name: vm.name, to: hosts.destination.name, mode }
  // A host may halt before it has answered.
  const asked = mesh.try<{ job: string }>(source, 'vm.move', order)
  let begun: Awaited<typeof asked> | undefined
  void asked.then((outcome) => (begun = outcome))
  const hasEnded = async (): Promise<boolean> => {
    if (begun === undefined) return false
    return !begun.ok || !['running', undefined].includes(await stateOf(scene, source, begun.value.job))
  }
  let isReached = false
  try {
    await until(
      `${halted.name} to be at ${step.step}`,
      async () => (isReached = existsSync(stepFile(halted, 'reached'))) || hasEnded(),
      STEP_MS,
    )
  } finally {
    rmSync(stepFile(halted, 'armed'), { force: true })
  }
  if (!isReached) return undefined
  const repair = await strike(scene, injection, hosts, leader)
  rmSync(stepFile(halted, 'reached'), { force: true })
  await sleep(forMs)
  await repair()
  const answer = await asked
  const job = answer.ok ? answer.value.job : ''

  const repairedAt = performance.now()
  let place: VmView | undefined
  await until(
    'the move to be decided',
    async () => {
      place = await placeOf(scene)
      return (
        place?.state === 'running' && place.job === '' && (await stateOf(scene, source, job)) !== 'running'
      )
    },
    DECIDED_MS,
  )
  const seconds = ((performance.now() - repairedAt) / 1_000).toFixed(1)
  const host = mesh.peers.find(({ name }) => name === place?.host) as Peer
  const least = Math.max(before, witness.newest.count) + COUNTS
  await until(
    `${vm.name} to count on`,
    () => witness.newest.count >= least && witness.newest.host === host.name,
  )
  let left: string[] = []
  const isClean = async (): Promise<boolean> => (left = await leftovers(vm.id, host, mesh.peers)).length === 0
  await until('no leftovers', isClean, CLEAN_MS).catch(() => {})
  const said = witness.faults(bootsOf(injection))
  return { faults: [...said, ...left], outcome: `${source === host ? 'stayed' : 'moved'}, ${seconds} s` }
}

/**
 * A cold move ends the guest once; a source that was killed in the middle lets it run again until it goes on with the move. A fault that
 * ends the guest costs one more boot.
 */
function bootsOf({ mode, fault: { does, what } }: Injection): number {
  if (does !== 'kill') return mode === 'cold' ? 1 : 0
  const isGuest = what === 'QEMU' || what === 'keeper'
  return mode === 'cold' ? 2 : isGuest ? 1 : 0
}

export const stepFile = ({ config }: Peer, name: string): string =>
  join(config.replace(/yaml$/, 'steps'), name)

export function arm(peer: Peer, step: string): void {
  rmSync(stepFile(peer, 'reached'), { force: true })
  writeFileSync(stepFile(peer, 'new'), step)
  renameSync(stepFile(peer, 'new'), stepFile(peer, 'armed'))
}

/** The VM as all hosts see it; undefined while they differ. */
async function placeOf({ mesh, vm }: Scene): Promise<VmView | undefined> {
  const views = await Promise.all(mesh.peers.map((peer) => mesh.try<VmView[]>(peer, 'vm.list', {}, 5_000)))
  const found = views.map((view) => (view.ok ? view.value.find(({ id }) => id === vm.id) : undefined))
  const [first] = found
  return found.every((each) => each?.host === first?.host && each?.state === first?.state) ? first : undefined
}

/** Undefined when the host does not answer, or was started again and does not know the job. */
async function stateOf({ mesh }: Scene, source: Peer, job: string): Promise<JobView['state'] | undefined> {
  const view = await mesh.try<JobView>(source, 'job.show', { name: job }, 5_000)
  return view.ok ? view.value.state : undefined
}

/** @returns What repairs the fault. */
async function strike(
  { mesh, lab, vm }: Scene,
  { fault: { does, what, of } }: Injection,
  hosts: Readonly<Record<End, Peer>>,
  leader: Peer,
): Promise<() => Promise<void>> {
  const peer = of === undefined ? leader : hosts[of]
  if (does === 'cut') {
    await lab.down(peer.name)
    return () => lab.up(peer.name)
  }
  if (what === 'QEMU' || what === 'keeper') {
    const processes = await readProcesses(machineFolder(join(peer.folder, 'machines'), vm.id))
    if (processes === undefined) throw new Error(`no ${what} runs on ${peer.name}`)
    const { pid } = what === 'QEMU' ? processes.guest : processes.keeper
    process.kill(pid, does === 'kill' ? 'SIGKILL' : 'SIGSTOP')
    return async () => void (does === 'stop' && resume(pid))
  }
  if (does === 'kill') {
    await mesh.kill(peer)
    // A busy machine takes longer than tests allow for.
    return () =>
      mesh.up(peer).catch(() => until(`${peer.name} to be ready`, () => isReady(mesh, peer), START_MS))
  }
  const pid = peer.process?.pid as number
  process.kill(pid, 'SIGSTOP')
  return async () => resume(pid)
}

async function isReady(mesh: Mesh, peer: Peer): Promise<boolean> {
  const status = await mesh.try<StatusView>(peer, 'status', {}, 5_000)
  return status.ok && status.value.ready
}

/** Another peer may have ended it meanwhile. */
function resume(pid: number): void {
  try {
    process.kill(pid, 'SIGCONT')
  } catch {
    // It has ended.
  }
}
