/**
 * The question `events` of `godwit sim`: plays the events of the network file in order, and skips the quiet time
 * between them.
 */
import type { Outcome } from '../../../protocols/outcome.ts'
import type { SimHost } from '../../host.ts'
import { timeOf } from '../../plan/describe-plan.ts'
import { counted } from '../../plan/faults.ts'
import type { MeshPlan, PlannedEvent } from '../../plan/mesh-plan.ts'
import { follow, hasLeader, isWell, longestWithout } from '../course.ts'
import type { MeasureKey } from '../measures.ts'
import { Notes } from '../notes.ts'
import { LONG_RUNS, type Question } from '../question.ts'
import type { Scene } from '../scene.ts'
import { Traffic } from '../traffic.ts'
import { seesAll, vmsDown } from '../watch.ts'
import { IMAGE_TO_ALL } from './image-to-all.ts'

/** After an event the mesh is watched until it has been stable for `CALM_MS`, but for at most `QUIET_MS`. */
const QUIET_MS = 25_000
const CALM_MS = 3_000
const WELL_MS_MAX = 120_000
/** The time from the exit of a peer's old process until its new process runs. */
const RESTART_MS = 4_000
const POLL_MS = 250
const LOOK_MS = 500
const MEASURES = [
  'leaderlessS',
  'vmsDown',
  'healedS',
  'upPeakKbit',
  'upPeakShare',
] as const satisfies readonly MeasureKey[]

/** An action on the timeline of the network file, such as the start or the end of an event. */
type Step = {
  readonly atMs: number
  readonly text: string
  readonly run: (scene: Scene, notes: Notes) => void
}

export const EVENTS: Question = {
  name: 'events',
  title: 'What happens in the course that the file lists?',
  about:
    'The events of the file happen in their order. After each the mesh is watched for half a minute; the quiet time until the next is ' +
    'left out.',
  runs: LONG_RUNS,
  measures: MEASURES,
  stopsLeadersOfSites: true,
  refuses: ({ events }) => (events.length === 0 ? 'the file lists no events' : undefined),

  run(scene, notes) {
    const traffic = new Traffic(scene)
    const steps = scene.plan.events.flatMap((event) => stepsOf(event)).toSorted((a, b) => a.atMs - b.atMs)
    let longestMs = 0
    let most = 0
    for (const [n, step] of steps.entries()) {
      notes.moment(`${timeOf(step.atMs)}: ${step.text}.`)
      step.run(scene, notes)
      const next = steps[n + 1]
      const gapMs = next === undefined ? QUIET_MS : next.atMs - step.atMs
      const watchedMs = Math.min(gapMs, QUIET_MS)
      const endMs = scene.world.nowMs + watchedMs
      const isOver = calm(scene)
      const without = longestWithout(
        scene,
        hasLeader,
        () => scene.world.nowMs >= endMs || isOver(),
        watchedMs + POLL_MS,
      )
      // A mesh without a leader gets none before the next event, so the skipped time counts as leaderless too.
      const ms = without.longestMs + (hasLeader(scene) ? 0 : gapMs - watchedMs)
      longestMs = Math.max(longestMs, ms)
      const down = vmsDown(scene).length
      most = Math.max(most, down)
      notes.finding(`At ${timeOf(step.atMs)}, ${step.text}: ${effectOf(ms, down)}`, `event ${n}`)
    }
    notes.time('leaderlessS', longestMs)
    notes.figure('vmsDown', most)
    follow(scene, notes, { healedS: isWell }, { maxMs: WELL_MS_MAX })
    traffic.note(notes, MEASURES)
  },
}

/**
 * Returns a predicate that is true once, for `CALM_MS`, the mesh has known which peers are reachable and the number of
 * VMs that are down has not changed.
 */
function calm(scene: Scene): () => boolean {
  let sinceMs = scene.world.nowMs
  let lookMs = sinceMs
  let down = -1
  return () => {
    const { nowMs } = scene.world
    if (nowMs < lookMs) return false
    lookMs = nowMs + LOOK_MS
    const left = vmsDown(scene).length
    if (left !== down || !seesAll(scene)) sinceMs = nowMs
    down = left
    return nowMs - sinceMs >= CALM_MS
  }
}

function effectOf(leaderlessMs: number, down: number): string {
  const leader =
    leaderlessMs < POLL_MS
      ? 'the mesh keeps a leader'
      : `the mesh has no leader for ${timeOf(Math.round(leaderlessMs / 100) * 100)}`
  return `${leader}, and ${down === 0 ? 'all VMs run' : `${counted(down, 'VM')} ${down === 1 ? 'is' : 'are'} down`}.`
}

function stepsOf({ atMs, forMs, kind, target, to }: PlannedEvent): Step[] {
  const step = (ms: number, text: string, run: Step['run']): Step => ({ atMs: ms, text, run })
  const end = (text: string, run: Step['run']): Step[] =>
    forMs === undefined ? [] : [step(atMs + forMs, text, run)]
  switch (kind) {
    case 'cut':
      return [
        step(atMs, `${target} is cut off`, (scene) => cut(scene, target, true)),
        ...end(`${target} is connected again`, (scene) => cut(scene, target, false)),
      ]
    case 'power':
      return [
        step(atMs, `${target} loses power`, (scene) =>
          hostsOf(scene, target).forEach((host) => host.cutPower()),
        ),
        ...end(`${target} has power again`, (scene) =>
          hostsOf(scene, target).forEach((host) => host.start()),
        ),
      ]
    case 'restart':
      return [
        step(atMs, `the peers of ${target} restart`, (scene) => {
          for (const host of hostsOf(scene, target))
            host.stop(() => void scene.world.after(RESTART_MS, () => host.start()))
        }),
      ]
    case 'pull':
      return [step(atMs, `every site pulls ${target}`, (scene, notes) => pull(scene, notes, target))]
    case 'move':
      return [step(atMs, `${target} moves to ${to}`, (scene, notes) => move(scene, notes, target, to ?? ''))]
  }
}

/** Returns the hosts that `target` names: a whole site such as `hq`, or one host such as `hq/2`. */
function hostsOf(scene: Scene, target: string): SimHost[] {
  const [site = '', peer] = target.split('/')
  const hosts = scene.cluster.hostsOf(site)
  return peer === undefined ? hosts : hosts.slice(Number(peer) - 1, Number(peer))
}

function cut(scene: Scene, target: string, isCut: boolean): void {
  const { cluster, plan } = scene
  const { network } = cluster
  const line = plan.lines.find(({ name }) => name === target)
  if (line !== undefined && isCut) return network.cutLine(line.name, line.sites, line.alone)
  if (line !== undefined) return network.healLine(line.name)
  if (!target.includes('/')) return isCut ? network.cutSite(target) : network.heal(target)
  const [host] = hostsOf(scene, target)
  for (const other of cluster.hosts) {
    if (host === undefined || other === host) continue
    if (isCut) network.cut(host.terms.id, other.terms.id)
    else network.healPair(host.terms.id, other.terms.id)
  }
}

/** Simulates the download of an image separately from the mesh, by running the question `image-to-all`. */
function pull(scene: Scene, notes: Notes, target: string): void {
  if (!('simulate' in IMAGE_TO_ALL)) return
  const apart = new Notes({ nowMs: 0 })
  IMAGE_TO_ALL.simulate(scene.plan, scene.world.seed, apart, target)
  const seconds = apart.measures.allSitesS
  const text = typeof seconds === 'number' ? `after ${timeOf(Math.round(seconds) * 1_000)}` : 'not in time'
  notes.finding(`All sites have ${target} ${text}.`, `pull ${target}`)
}

function move(scene: Scene, notes: Notes, target: string, to: string): void {
  const [site = '', name = ''] = target.split('/')
  const done = (text: string): void =>
    notes.finding(`The move of ${target} to ${to} ${text}`, `move ${target} ${text}`)
  scene.ask(site, 'vm.move', { name, to, mode: 'auto' }, (outcome: Outcome<{ job: string }>) => {
    if (!outcome.ok) return done(`is refused (${outcome.failure.code}).`)
    scene.cluster.awaitJob(outcome.value.job, POLL_MS, (hasSucceeded) => {
      if (hasSucceeded) done(`succeeds. ${memoryText(scene.plan, target, to)}`)
      else done('fails; the VM runs on where it was.')
    })
  })
}

/**
 * Returns a sentence that estimates the time to send the VM's memory. It is calculated because simulated guests have no
 * memory to send.
 */
function memoryText({ sites, vms }: MeshPlan, target: string, to: string): string {
  const vm = vms.find(({ name, site }) => `${site}/${name}` === target)
  const [from, there] = [vm?.site, to].map((name) => sites.find((site) => site.name === name))
  if (vm === undefined || from === undefined || there === undefined) return ''
  const mbit = Math.min(from.upMbit, there.downMbit)
  const ms = (vm.memoryMiB * 2 ** 20 * 8) / mbit / 1_000
  return `On these links its memory alone takes up to ${timeOf(Math.round(ms / 1_000) * 1_000)}.`
}
