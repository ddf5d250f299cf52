/** The faults that strike a site with an armed VM, and a run of many. After each is repaired the VM must be armed again, and have lost nothing. */
import { setTimeout as sleep } from 'node:timers/promises'
import { random } from '../../../simulator/random.ts'
import type { Peer } from '../../e2e/support.ts'
import { keepLogs } from '../kept-logs.ts'
import { type Role, Site } from './site.ts'
import type { GuestKind } from './vm-lab.ts'

type Step = (site: Site, peer: Peer, roles: Record<Role, Peer>) => Promise<unknown> | void
type Kind = { readonly strike: Step; readonly repair: Step }

const KINDS = {
  plug: { strike: (site, peer) => site.pullPlug(peer), repair: (site, peer) => site.boot(peer) },
  cable: { strike: (site, peer) => site.cable(peer, 'down'), repair: (site, peer) => site.cable(peer, 'up') },
  'no route to the host': {
    strike: (site, peer, { host }) => site.route(peer, host, 'add'),
    repair: (site, peer, { host }) => site.route(peer, host, 'del'),
  },
  suspend: {
    strike: (site, peer) => site.cable(peer, 'down').then(() => site.signal(peer, 'SIGSTOP')),
    repair: (site, peer) => site.cable(peer, 'up').then(() => site.signal(peer, 'SIGCONT')),
  },
  'kill of the peer': {
    strike: ({ mesh }, peer) => mesh.kill(peer),
    repair: ({ mesh }, peer) => mesh.up(peer),
  },
  'stop of the peer': {
    strike: ({ mesh }, peer) => mesh.end(peer, 'SIGTERM'),
    repair: ({ mesh }, peer) => mesh.up(peer),
  },
  'kill of QEMU': { strike: (site, peer) => site.signal(peer, 'SIGKILL', 'qemu-'), repair: () => {} },
  'full disk': { strike: (site, peer) => site.fillDisk(peer), repair: (site, peer) => site.makeRoom(peer) },
} as const satisfies Record<string, Kind>

/** `stays`: no takeover may follow. */
type Fault = readonly [kind: keyof typeof KINDS, at: readonly Role[], stays?: 'stays']

/** Each round of a run has every row once. */
const FAULTS: readonly Fault[] = [
  ['plug', ['host']],
  ['plug', ['host']],
  ['plug', ['standby'], 'stays'],
  ['plug', ['witness'], 'stays'],
  ['plug', ['host', 'standby', 'witness']],
  ['plug', ['host', 'witness']],
  ['plug', ['standby', 'witness'], 'stays'],
  ['cable', ['host']],
  ['cable', ['host']],
  ['cable', ['standby'], 'stays'],
  ['cable', ['witness'], 'stays'],
  ['no route to the host', ['standby']],
  ['suspend', ['host']],
  ['suspend', ['standby'], 'stays'],
  ['kill of the peer', ['host']],
  ['kill of the peer', ['standby'], 'stays'],
  ['stop of the peer', ['host'], 'stays'],
  ['kill of QEMU', ['host'], 'stays'],
  ['kill of QEMU', ['standby'], 'stays'],
  ['full disk', ['standby'], 'stays'],
]

/** Until the repair: below, around and above the times of a lease. */
const LASTS_MS = { min: 500, max: 18_000 }
/** The moment of a fault is spread over two renewals. */
const DELAY_MS_MAX = 2_000

type Injection = {
  readonly index: number
  readonly fault: Fault
  readonly delayMs: number
  readonly lastsMs: number
}
type Order = { seed: number; count: number; only: string; meshes: number; guest: GuestKind }

const nameOf = ({ fault: [kind, at], lastsMs }: Injection): string =>
  `${kind} at ${at.join(', ')} for ${(lastsMs / 1_000).toFixed(1)} s`

/** @returns Whether all held. */
export async function strikeSites(order: Order, print: (line: string) => void): Promise<boolean> {
  const dice = random(order.seed, 'failover')
  const round = (): Fault[] =>
    FAULTS.map((fault) => ({ fault, at: dice() }))
      .toSorted((a, b) => a.at - b.at)
      .map(({ fault }) => fault)
  const waiting = Array.from({ length: Math.ceil(order.count / FAULTS.length) }, round)
    .flat()
    .slice(0, order.count)
    .map((fault, at): Injection => {
      const lastsMs = LASTS_MS.min + dice() * (LASTS_MS.max - LASTS_MS.min)
      return { index: at + 1, fault, delayMs: dice() * DELAY_MS_MAX, lastsMs }
    })
    .filter((injection) => nameOf(injection).includes(order.only))
  const totals = { held: 0, failed: 0, takeovers: 0, plugs: 0 }

  const work = async (): Promise<void> => {
    let site: Site | undefined
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
      const isNew = site === undefined
      site ??= await Site.open(order.guest)
      const { faults, isTaken, gapMs } = await inject(site, next, isNew)
      const how = `${isTaken ? 'taken over' : 'stays'}; no count for ${(gapMs / 1_000).toFixed(1)} s`
      const line = `${faults.length === 0 ? 'ok    ' : 'FAILED'} ${String(next.index).padStart(3)}  ${nameOf(next)}  (${how})`
      print(
        [line, ...faults, ...(faults.length === 0 ? [] : [`logs: ${keepLogs(site.mesh)}`])].join(
          '\n         ',
        ),
      )
      totals[faults.length === 0 ? 'held' : 'failed']++
      totals.takeovers += Number(isTaken)
      totals.plugs += Number(next.fault[0] === 'plug')
      if (faults.length === 0) continue
      // What went wrong must not be taken for the next fault's doing.
      await site.close()
      site = undefined
    }
    await site?.close()
  }
  await Promise.all(Array.from({ length: order.meshes }, work))
  const { failed, held, plugs, takeovers } = totals
  print(
    `seed ${order.seed}: ${held + failed} faults, ${plugs} of them power losses; ${held} held, ${failed} failed; ${takeovers} takeovers`,
  )
  return failed === 0
}

async function inject(site: Site, { delayMs, fault: [kind, at, stays], lastsMs }: Injection, isNew: boolean) {
  const { repair, strike }: Kind = KINDS[kind]
  const { tally } = site
  try {
    const roles = await (isNew ? site.arm() : site.armed())
    await sleep(delayMs)
    tally.longestGapMs()
    await Promise.all(at.map(async (role) => strike(site, roles[role], roles)))
    await sleep(lastsMs)
    await Promise.all(at.map(async (role) => repair(site, roles[role], roles)))
    await site.counted(3)
    const isTaken = (await site.armed()).host !== roles.host
    const faults = [...tally.faults, ...(isTaken && stays ? ['the VM was taken from a healthy host'] : [])]
    return { faults, isTaken, gapMs: tally.longestGapMs() }
  } catch (error) {
    return {
      faults: [...tally.faults, (error as Error).message],
      isTaken: false,
      gapMs: tally.longestGapMs(),
    }
  }
}
