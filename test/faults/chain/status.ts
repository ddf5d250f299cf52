/** Holds `godwit status` against what the tills do, and follows its advice. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { ProblemView } from '../../../node/rpc/views.ts'
import { BACKUP_EVERY_MS, type Chain, RPO_MS, SHOPS } from './chain.ts'
import { type Host, type Shop, SITES } from './hosts.ts'

const LOOK_MS = 5_000
/** A till that has taken no row for so long does not serve. */
const IDLE_MS = 5_000
/** For so long `status` may miss a harm: a guest boots, a peer is declared lost after 30 s, and the news has to travel. */
const SILENCE_MS_MAX = 90_000
/** How long the week waits before it types the advice for a problem, and then for that advice to take effect. */
const PATIENCE_MS = 15_000
/** The same for advice with a condition, such as to do without a copy if no host can hold one. */
const LAST_RESORT_MS = 120_000
/** A backup that is due may take so long. */
const BACKUP_MS = 60_000
/** These tell of the past, so they excuse no silence about the present, and do not pass by themselves. */
const PAST = new Set(['taken-over', 'recovered-site', 'stopped-rollout'])

/** Why a shop's till does not serve, or is not protected as its files ask. */
export async function harmsOf(chain: Chain, shop: Shop): Promise<string[]> {
  if (Date.now() - chain.lastSale(shop).acknowledgedMs > IDLE_MS) return [`${shop}/till does not serve`]
  const till = await chain.till(shop)
  const standby = chain.hosts.running(shop).find(({ name }) => name === till?.copy?.at)
  const replica = (await chain.ask(chain.hosts.office, 'replica.list'))?.find(({ vm }) => vm === till?.id)
  return Object.entries({
    'armed standby': SITES[shop] === 1 || (till?.copy?.state === 'armed' && standby !== undefined),
    'recent replica': ageMs(replica?.newest) <= RPO_MS,
    'recent backup': await chain.isBackedUp(shop, till?.id, Date.now() - BACKUP_EVERY_MS - BACKUP_MS),
  }).flatMap(([what, isThere]) => (isThere ? [] : `${shop}/till has no ${what}`))
}

/** Looks at the office and in each shop until it is closed. A harm that `status` keeps silent about becomes a fault of the chain. */
export class StatusWatch {
  longestSilenceMs = 0
  readonly #chain: Chain
  readonly #silentSince = new Map<string, number>()
  readonly #stop = new AbortController()
  #ended = Promise.resolve()

  constructor(chain: Chain) {
    this.#chain = chain
  }

  start(): void {
    this.#ended = this.#watch().catch((error: Error) => {
      if (!this.#stop.signal.aborted) this.#chain.faults.push(`status is not watched: ${error.stack}`)
    })
  }

  close(): Promise<void> {
    this.#stop.abort()
    return this.#ended
  }

  async #watch(): Promise<void> {
    for (; ; await sleep(LOOK_MS, undefined, { signal: this.#stop.signal }))
      for (const shop of SHOPS) await this.#look(shop)
  }

  async #look(shop: Shop): Promise<void> {
    const chain = this.#chain
    const harms = await harmsOf(chain, shop)
    for (const host of chain.hosts.all.filter(({ site }) => site === shop || site === 'office')) {
      const key = `${host.name} ${shop}`
      if (harms.length === 0 || host.peer.process === undefined || (await warns(chain, host, shop))) {
        this.#silentSince.delete(key)
        continue
      }
      const sinceMs = this.#silentSince.get(key) ?? Date.now()
      this.#silentSince.set(key, sinceMs)
      const ms = Date.now() - sinceMs
      this.longestSilenceMs = Math.max(this.longestSilenceMs, ms)
      if (ms > SILENCE_MS_MAX)
        chain.faults.push(`${harms.join(', ')}, and status on ${host.name} has not said so for ${ms} ms`)
    }
  }
}

/** Waits until `status` at the office has a problem with that shop. */
export function untilWarned(chain: Chain, shop: Shop): Promise<void> {
  return chain.until(async () =>
    (await warns(chain, chain.hosts.office, shop)) ? [] : [`status does not name ${shop}`],
  )
}

/** Types what `status` advises, until every till serves and is protected, and no peer knows a problem. */
export async function followAdvice(chain: Chain): Promise<void> {
  const dueMs = new Map<string, number>()
  await chain.until(async () => {
    for (const host of chain.hosts.running()) {
      const problems = (await chain.ask(host, 'status'))?.problems.filter((each) => !isNotice(each))
      if (problems === undefined) return [`${host.name} does not answer`]
      for (const problem of problems)
        if (!dueMs.has(problem.title)) dueMs.set(problem.title, Date.now() + patienceMs(problem))
      const present = problems.filter(({ kind }) => !PAST.has(kind))
      const due = (present.length > 0 ? present : problems).find(
        ({ title }) => (dueMs.get(title) ?? 0) <= Date.now(),
      )
      if (due !== undefined) {
        await obey(chain, host, due)
        dueMs.set(due.title, Date.now() + PATIENCE_MS)
      }
      if (problems.length > 0) return problems.map((problem) => `${host.name}: ${describe(problem)}`)
    }
    return (await Promise.all(SHOPS.map((shop) => harmsOf(chain, shop)))).flat()
  })
}

/** A takeover is reported for a day. If the old host is gone, there is only something to look at. */
const isNotice = ({ does, kind, level }: ProblemView): boolean =>
  PAST.has(kind) && level === 'watch' && does.startsWith('see ')

function patienceMs({ does, kind }: ProblemView): number {
  if (PAST.has(kind)) return 0
  return does.includes(' if ') ? LAST_RESORT_MS : PATIENCE_MS
}

/** A command may fail because its problem has just passed. If it never works, the problem stays, and that is the fault. */
async function obey(chain: Chain, reader: Host, problem: ProblemView): Promise<void> {
  chain.note(describe(problem))
  const [program, ...words] = problem.next
  const on = problem.on.split('/').at(-1) || reader.name
  const host = chain.hosts.running().find(({ name }) => name === on)
  if (program !== 'godwit' || host === undefined) return
  chain.advised++
  // These hosts have no systemd. Their power cuts keep the id of the boot, so a peer counts them as kills, and may advise this.
  if (words.join(' ') === 'peer restart') {
    await chain.hosts.mesh.end(host.peer, 'SIGTERM')
    return chain.hosts.mesh.up(host.peer)
  }
  const needsStop = problem.does.includes('peer is stopped')
  if (needsStop) await chain.hosts.mesh.end(host.peer, 'SIGTERM')
  let ran = await chain.attempt(words, host)
  // At a terminal the command would have asked.
  if (ran.code !== 0 && ran.err.includes('--yes')) ran = await chain.attempt([...words, '--yes'], host)
  if (needsStop) await chain.hosts.mesh.up(host.peer)
  if (ran.code === 2) throw new Error(`the advice is no valid command: ${describe(problem)}\n${ran.err}`)
}

/** Whether `status` on that host answers, and has a present problem that names the shop. */
async function warns(chain: Chain, host: Host, shop: Shop): Promise<boolean> {
  const status = await chain.ask(host, 'status')
  return (status?.problems ?? []).some(
    // A drain says nothing about a harm.
    (problem) =>
      !PAST.has(problem.kind) && problem.kind !== 'drained-host' && describe(problem).includes(shop),
  )
}

const describe = ({ next, text, title }: ProblemView): string => `${title}. ${text} (${next.join(' ')})`

const ageMs = (time: string | undefined): number =>
  time === undefined ? Infinity : Date.now() - Date.parse(time)
