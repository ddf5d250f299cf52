/**
 * Plays the cases of one action on a stage. After each step the exit status must be the right one, the whole VM must be what the step
 * says, and `vm show` must say the same at the place of the case. At the end the VM is purged, and no host has anything of it.
 */
import type { GroupView } from '../../node/rpc/views.ts'
import { type Case, neighbourName, PLAIN, specWith, traitOf } from './cases.ts'
import { differences, type Picture, pictureOf, shownAt, type Subject } from './picture.ts'
import { HOME, peersOf, type Ran, type Stage, type Terminal } from './stage.ts'
import type { Scene, Step } from './steps.ts'
import { type Action, ACTIONS, PLACES } from './tables.ts'

/** @returns What went wrong, one text for each case. */
export async function play(stage: Stage, cases: readonly Case[]): Promise<string[]> {
  const { isAlone } = ACTIONS[cases[0]?.action ?? ''] as Action
  const plays = cases.map((each, n) => () => new Play(stage, each).run(n))
  const faults: string[] = []
  const lane = async (): Promise<void> => {
    for (let run = plays.shift(); run !== undefined; run = plays.shift()) faults.push(...(await run()))
  }
  await Promise.all(Array.from({ length: isAlone ? 1 : (stage.casesAtOnce ?? cases.length) }, lane))
  return faults
}

class Play {
  readonly #stage: Stage
  readonly #case: Case
  /** What was done, for the report of a fault. */
  readonly #story: string[] = []
  readonly #created: string[] = []
  #down: string | undefined
  /** The guest has not run since it fell asleep. */
  #hasSlept = false

  constructor(stage: Stage, played: Case) {
    this.#stage = stage
    this.#case = played
  }

  async run(n: number): Promise<string[]> {
    const { action, place, traits } = this.#case
    const faults: string[] = []
    const note = (error: Error): void =>
      void faults.push(
        [`${traits.join(', ')}; typed at ${place}:`, ...this.#story, error.message].join('\n  '),
      )
    const steps = async (): Promise<void> => {
      const subject = await this.#create(n)
      let picture = await this.#first(subject)
      const home = picture.vm.host
      for (const step of traits.flatMap((trait) => traitOf(trait).steps ?? []))
        picture = await this.#take(step, subject, { before: picture, home }, 'the leader')
      for (const step of (ACTIONS[action] as Action).steps)
        picture = await this.#take(step, subject, { before: picture, home }, place)
      await this.#stage.linger()
      await this.#becomes(subject, () => picture)
    }
    await steps().catch(note)
    await this.#delete().catch(note)
    return faults
  }

  async #create(n: number): Promise<Subject> {
    const { traits } = this.#case
    const spec = specWith(traits, n)
    const beside = traits.map((trait) => traitOf(trait).neighbour?.(spec.name)).find(Boolean)
    const create = async (its: object): Promise<string> => {
      const at = await this.#terminal('the leader', '')
      const ran = await this.#type(at, ['vm', 'create', '-f', '-', '-o', 'json'], JSON.stringify(its))
      if (ran.code !== 0) throw new Error('it is not created')
      const { id } = (JSON.parse(ran.out) as { item: { id: string } }).item
      this.#created.unshift(id)
      return id
    }
    if (beside === undefined) return { id: await create(spec), neighbour: undefined }
    const other = { ...PLAIN, ...beside, name: neighbourName(n) }
    if ('dependsOn' in beside) return { id: await create(spec), neighbour: await create(other) }
    const neighbour = await create(other)
    return { id: await create(spec), neighbour }
  }

  async #first(subject: Subject): Promise<Picture> {
    const stage = this.#stage
    await stage.until('the guest to count', async () => (await stage.look(subject.id)).count > 0)
    stage.scribble(subject.id)
    return this.#becomes(subject, (now) => ({
      ...now,
      boots: 1,
      vm: { ...now.vm, state: 'running' },
      machine: now.machine && { ...now.machine, isCounting: true, userData: now.userData },
    }))
  }

  async #take(
    step: Step,
    subject: Subject,
    { before, home }: Pick<Scene, 'before' | 'home'>,
    place: string,
  ): Promise<Picture> {
    const stage = this.#stage
    const { host, state } = before.vm
    this.#hasSlept = state === 'asleep' || (state === 'paused' && this.#hasSlept)
    const ran = await step.run({
      stage,
      before,
      home,
      type: async (...words) => this.#type(await this.#terminal(place, host), words),
      whileDown: (signal, run) => this.#whileDown(host, signal, run),
    })
    if (ran === undefined) this.#story.push(step.name)
    const hasFailed = ran !== undefined && ran.code !== 0
    if (hasFailed !== (step.fails?.(before) ?? false))
      throw new Error(`${step.name} must ${hasFailed ? 'succeed' : 'fail'}`)
    const expected = (now: Picture): Picture => {
      const after = hasFailed ? (step.afterFailure?.(before, now) ?? before) : step.after(before, now, home)
      const isWoken = this.#hasSlept && after.vm.state !== 'asleep'
      const isUnheard = after.vm.state === 'paused' && after.boots > before.boots
      return stage.hearsBoots && (isWoken || isUnheard) ? { ...after, boots: now.boots } : after
    }
    const machines = await stage.machinesOf(subject.id)
    const picture = await this.#becomes(subject, expected)
    const hadHappened =
      picture.machine === undefined ? machines.length === 0 : machines.includes(picture.vm.host)
    if (ran?.code === 0 && !hadHappened)
      throw new Error(`${step.name} ended too early: machines were on [${machines.join(', ')}]`)
    await this.#isShown(picture, place)
    return picture
  }

  /** Other sites learn of a change a moment later. */
  async #isShown({ addresses, spec, vm }: Picture, place: string): Promise<void> {
    const { peer } = await this.#terminal(place, vm.host)
    await this.#agrees(async () =>
      differences(await shownAt(this.#stage, peer, vm.name), { addresses, spec, vm }, peer),
    )
  }

  /** A count may grow, but not that of a guest that stands still all the time. */
  async #becomes(subject: Subject, expected: (now: Picture) => Picture): Promise<Picture> {
    let picture: Picture | undefined
    await this.#agrees(async () => {
      picture = await pictureOf(this.#stage, subject)
      const wanted = expected(picture)
      return differences(picture, { ...wanted, count: Math.max(wanted.count, picture.count) })
    })
    return picture as Picture
  }

  /** @throws Error with the last differences. */
  async #agrees(compare: () => Promise<string[]>): Promise<void> {
    let found: string[] = []
    const holds = async (): Promise<boolean> => {
      found = await compare().catch((error: Error) => [error.message])
      return found.length === 0
    }
    await this.#stage.until('the VM', holds).catch(() => {
      throw new Error(found.join('\n  '))
    })
  }

  async #delete(): Promise<void> {
    const stage = this.#stage
    for (const id of this.#created) {
      const [host = `${HOME}-1`] = (await stage.look(id)).hosts
      const ran = await this.#type(await this.#terminal(this.#case.place, host), [
        'vm',
        'delete',
        id,
        '--purge',
        '--yes',
      ])
      if (ran.code !== 0) throw new Error('it is not deleted')
      await this.#agrees(async () => differences((await stage.look(id)).hosts, [], 'hosts'))
    }
  }

  async #whileDown<T>(host: string, signal: 'SIGTERM' | 'SIGKILL', run: () => Promise<T>): Promise<T> {
    await this.#stage.end(host, signal)
    this.#story.push(`${host} is down`)
    this.#down = host
    try {
      return await run()
    } finally {
      await this.#stage.start(host)
      this.#story.push(`${host} is back`)
      this.#down = undefined
    }
  }

  async #type(at: Terminal, words: readonly string[], input?: string): Promise<Ran> {
    const line =
      this.#story.push(`${at.isRemote ? `--peer ${at.peer}` : `${at.peer}$`} ${words.join(' ')}`) - 1
    const ran = await this.#stage.type(at, words, input)
    if (ran.code !== 0) this.#story[line] += ` -> exit ${ran.code}: ${ran.err.trim().slice(-400)}`
    return ran
  }

  /** Once the peers that run agree on a leader. */
  async #terminal(place: string, host: string): Promise<Terminal> {
    const peers = peersOf(HOME).filter((peer) => peer !== this.#down)
    let leader = ''
    await this.#stage.until('a leader', async () => {
      const [first = '', ...others] = await Promise.all(peers.map((peer) => this.#leaderAt(peer)))
      leader = first
      return peers.includes(first) && others.every((each) => each === first)
    })
    return PLACES[place]?.({ host, leader }) as Terminal
  }

  async #leaderAt(peer: string): Promise<string> {
    const groups = await this.#stage.ask<GroupView[]>(peer, 'raft.list', {})
    return (groups.ok ? groups.value.find(({ group }) => group === `site/${HOME}`)?.leader : '') ?? ''
  }
}
