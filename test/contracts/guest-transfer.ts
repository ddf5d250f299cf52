/** The contract of every GuestTransfer (node/drivers/guest-transfer.ts). `open` opens two hosts, with a guest that runs on the first. */
import test, { type ExecutionContext } from 'ava'
import type { GuestTransfer, Sent } from '../../node/drivers/guest-transfer.ts'
import type { Guests, KeptPause, Machine, MachineConfig, MachineEvent } from '../../node/drivers/guests.ts'
import { nextPlacement } from '../../protocols/epoch.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { Done, Outcome } from '../../protocols/outcome.ts'
import { heartbeats } from '../guest/guest.ts'
import { valueOf } from '../node/drivers/qemu/outcome.ts'
import { outcomeOf, type Until } from './until.ts'

export type TransferHost = {
  readonly id: PeerId
  readonly hypervisor: Guests
  readonly transfer: GuestTransfer
  /** The VM on this host, with disks that have the content of `images`. */
  readonly machine: MachineConfig
  serialLog(done: Done<string[]>): void
  /** Crashes the peer, and starts it again. The guests continue to run. */
  restart(): Promise<TransferHost>
}

export type OpenedPair = {
  readonly until: Until
  readonly source: TransferHost
  readonly destination: TransferHost
  readonly images: readonly string[]
  /** The link fails while the guest's memory crosses it, once. */
  cutLink(): void
  /** The link fails after the last of the memory was read, once. */
  cutLinkLate(): void
  /** Calls `start` while the guest's memory crosses. The transfer ends only after `start` has called back. */
  meanwhile(start: (done: () => void) => void): void
  /** The last of the memory does not arrive until the function that this returns is called. */
  holdLastFrame(): () => void
}

class Host {
  readonly events: MachineEvent[] = []
  /** That `send` has reported. */
  readonly pauses: number[] = []
  readonly machine: MachineConfig
  readonly #opened: TransferHost
  readonly #pair: OpenedPair

  constructor(pair: OpenedPair, opened: TransferHost) {
    this.#pair = pair
    this.#opened = opened
    this.machine = opened.machine
    opened.hypervisor.onEvent((event) => this.events.push(event))
  }

  /** What the events have told last of the guest. */
  get state(): string | undefined {
    const last = this.events.at(-1)
    return last?.kind === 'changed' ? last.machine.state : last?.kind
  }

  outcome<T>(call: (hypervisor: Guests, done: Done<T>) => void): Promise<Outcome<T>> {
    return outcomeOf(this.#pair.until, (done) => call(this.#opened.hypervisor, done))
  }

  async value<T>(call: (hypervisor: Guests, done: Done<T>) => void): Promise<T> {
    const outcome = await this.outcome(call)
    if (!outcome.ok) throw new Error(JSON.stringify(outcome.failure))
    return outcome.value
  }

  inspect = (): Promise<Machine[]> => this.value((it, done) => it.inspect(done))
  kill = (): Promise<void> => this.value((it, done) => it.kill(this.machine.vm, done))
  resume = (): Promise<void> => this.value((it, done) => it.resume(this.machine.vm, done))
  wake = (epoch = this.machine.epoch, paused?: KeptPause): Promise<Machine> =>
    this.value((it, done) => it.wake(this.machine.vm, epoch, done, paused))

  async restart(): Promise<Host> {
    return new Host(this.#pair, await this.#opened.restart())
  }

  /** Waits until the guest has counted `more` times on this host, and returns all counts. */
  async counts(more = 0): Promise<number[]> {
    let least: number | undefined
    for (;;) {
      const lines = await this.value<string[]>((_, done) => this.#opened.serialLog(done))
      const counts = heartbeats(lines).flatMap(({ kind, count }) => (kind === 'count' ? [count] : []))
      least ??= counts.length + more
      if (counts.length >= least) return counts
      let looks = 0
      // A busy machine takes its time.
      await this.#pair.until(() => ++looks > 20, 10_000)
    }
  }

  async receive(from: Host, m: string): Promise<Outcome<unknown>> {
    const order = { m, images: this.#pair.images, from: from.#opened.id }
    return outcomeOf(this.#pair.until, (done) => this.#opened.transfer.receive(this.machine, order, done))
  }

  send(
    to: Host,
    m: string,
    { isCancelled = false, acknowledged }: { isCancelled?: boolean; acknowledged?: Done<void> } = {},
  ): Promise<Outcome<Sent>> {
    const order = {
      m,
      images: this.#pair.images,
      to: to.#opened.id,
      acknowledged,
      paused: (ms: number) => this.pauses.push(ms),
    }
    let sending: { cancel(): void } | undefined
    // Before the wait begins: in virtual time the whole transfer happens inside it.
    const until: Until = (...args) => {
      if (isCancelled) sending?.cancel()
      return this.#pair.until(...args)
    }
    return outcomeOf<Sent>(until, (done) => {
      sending = this.#opened.transfer.send(this.machine.vm, order, () => {}, done)
    })
  }
}

export function contract(
  name: string,
  open: (t: ExecutionContext) => Promise<OpenedPair>,
  offersEarly = true,
): void {
  const opened = async (
    t: ExecutionContext,
  ): Promise<{ source: Host; destination: Host; pair: OpenedPair }> => {
    const pair = await open(t)
    const source = new Host(pair, pair.source)
    const destination = new Host(pair, pair.destination)
    await source.counts(3)
    return { source, destination, pair }
  }

  test(`${name} carries a guest that counts on`, async (t) => {
    const { source, destination } = await opened(t)
    const { vm, epoch } = source.machine
    valueOf(await destination.receive(source, 'one'))
    t.deepEqual(destination.events, [])
    t.true(valueOf(await source.send(destination, 'one')).pausedMs > 0)
    t.deepEqual(source.pauses, [], 'its pause has not ended')
    t.like(source.events, [{ kind: 'changed', machine: { vm, state: 'held' } }])
    t.like(destination.events, [{ kind: 'changed', machine: { vm, state: 'held', arrived: 'one' } }])
    for (const host of [source, destination]) {
      const paused = await host.outcome<void>((it, done) => it.resume(vm, done))
      t.like(paused, { ok: false, failure: { code: 'ILLEGAL_STATE' } }, 'only `wake` lets it run')
    }

    const next = nextPlacement(epoch)
    t.like(await destination.wake(next), { vm, state: 'running', epoch: next })
    t.like(await destination.inspect(), [{ vm, state: 'running', epoch: next }])
    await source.kill()
    const counts = [...(await source.counts()), ...(await destination.counts(3))]
    t.deepEqual(
      counts,
      counts.map((_, index) => index + 1),
    )
    await destination.kill()
    t.like(destination.events.at(-1), { kind: 'exited', epoch: next }, 'it ran under the newer epoch')
  })

  test(`${name} leaves the guest running when the link fails or the move is cancelled, and can try again`, async (t) => {
    const { source, destination, pair } = await opened(t)
    valueOf(await destination.receive(source, 'one'))
    pair.cutLink()
    t.like(await source.send(destination, 'one'), { ok: false })
    await source.counts(2)
    t.like(await source.inspect(), [{ state: 'running' }])

    valueOf(await destination.receive(source, 'two'))
    t.like(await source.send(destination, 'two', { isCancelled: true }), { ok: false })
    await source.counts(2)

    valueOf(await destination.receive(source, 'late'))
    pair.cutLinkLate()
    source.pauses.length = 0
    t.like(await source.send(destination, 'late'), { ok: false })
    t.is(source.pauses.length, 1, 'it tells of the pause of a failed attempt')
    await source.counts(2)

    valueOf(await destination.receive(source, 'three'))
    valueOf(await source.send(destination, 'three'))
    t.is(destination.state, 'held')
    await source.kill()
    const last = (await source.counts()).at(-1) ?? 0
    await destination.wake()
    await destination.value<void>((it, done) => it.reset(source.machine.vm, done))
    const [first = 0] = await destination.counts(2)
    t.true(first > last && first <= last + 2, `the disk had ${last}, and the guest went on with ${first}`)
    await destination.kill()
  })

  test(`${name} carries a guest that is paused meanwhile, which stays paused when an attempt fails`, async (t) => {
    const { source, destination, pair } = await opened(t)
    const { vm, epoch } = source.machine
    const paused = { vm, state: 'paused', paused: 'operator' }
    const answers: Outcome<void>[] = []
    valueOf(await destination.receive(source, 'one'))
    pair.cutLinkLate()
    pair.meanwhile((done) =>
      pair.source.hypervisor.pause(vm, (outcome) => {
        answers.push(outcome)
        done()
      }),
    )
    t.like(await source.send(destination, 'one'), { ok: false })
    t.like(answers, [{ ok: true }])
    t.like(await source.inspect(), [paused])
    t.deepEqual(
      source.events
        .map((event) => event.kind === 'changed' && event.machine.state)
        .filter((state) => state !== 'paused'),
      [],
    )

    valueOf(await destination.receive(source, 'two'))
    t.is(valueOf(await source.send(destination, 'two')).pausedMs, 0)
    t.deepEqual(source.pauses, [])
    t.like(await source.inspect(), [{ ...paused, state: 'held' }])
    await source.kill()
    t.like(await destination.wake(nextPlacement(epoch), 'operator'), paused)
    await destination.resume()
    const counts = [...(await source.counts()), ...(await destination.counts(2))]
    t.deepEqual(
      counts,
      counts.map((_, index) => index + 1),
    )
    await destination.kill()
  })

  for (const fate of offersEarly ? (['lands', 'is lost'] as const) : [])
    test(`${name} is done while the last of the memory is in flight, and keeps the guest held when that ${fate}`, async (t) => {
      const { source, destination, pair } = await opened(t)
      valueOf(await destination.receive(source, 'one'))
      const landings: Outcome<void>[] = []
      const release = pair.holdLastFrame()
      const sent = await source.send(destination, 'one', {
        acknowledged: (outcome) => void landings.push(outcome),
      })
      t.like(sent, { ok: true, value: { isInFlight: true } })
      t.deepEqual([source.state, destination.state, landings], ['held', undefined, []])
      if (fate === 'is lost') await destination.kill()
      release()
      await pair.until(() => landings.length > 0, 20_000)
      t.like(landings, [{ ok: fate === 'lands' }])
      t.is(destination.state === 'held', fate === 'lands')
      t.like(await source.inspect(), [{ state: 'held' }])
      await source.kill()
      if (fate === 'lands') await destination.kill()
    })

  test(`${name} holds the guest at both ends over restarts of the peers`, async (t) => {
    const before = await opened(t)
    const { vm } = before.source.machine
    valueOf(await before.destination.receive(before.source, 'one'))
    valueOf(await before.source.send(before.destination, 'one'))
    const source = await before.source.restart()
    const destination = await before.destination.restart()
    t.like(await source.inspect(), [{ vm, state: 'held' }])
    t.like(await destination.inspect(), [{ vm, state: 'held', arrived: 'one' }])
    await destination.kill()
    t.deepEqual(await destination.inspect(), [])
    t.like(await source.wake(), { state: 'running' })
    const counts = await source.counts(3)
    t.deepEqual(
      counts,
      counts.map((_, index) => index + 1),
    )

    valueOf(await destination.receive(source, 'two'))
    const after = await destination.restart()
    t.deepEqual(await after.inspect(), [], 'nothing brings the memory of a guest to a new peer')
    await source.kill()
  })

  for (const [end, paused] of [
    ['source', 'operator'],
    ['destination', 'asleep'],
  ] as const)
    test(`${name} wakes a guest at the ${end} as a paused one, which goes on when it is resumed`, async (t) => {
      const hosts = await opened(t)
      const { source, destination } = hosts
      const { vm } = source.machine
      valueOf(await destination.receive(source, 'one'))
      valueOf(await source.send(destination, 'one'))
      await (end === 'source' ? destination : source).kill()
      const last = (await source.counts()).at(-1) ?? 0
      const epoch = nextPlacement(source.machine.epoch)
      const wanted = { vm, epoch, state: 'paused', paused, arrived: undefined }
      t.like(await hosts[end].value<Machine>((it, done) => it.wake(vm, epoch, done, paused)), wanted)

      const host = await hosts[end].restart()
      t.like(await host.inspect(), [wanted])
      t.is((await host.counts()).at(-1), end === 'source' ? last : undefined)
      await host.value<void>((it, done) => it.resume(vm, done))
      // It writes each count to its disk first.
      t.true((await host.counts(2)).includes(last + 2))
      t.like(await host.inspect(), [{ state: 'running', paused: undefined }])
      await host.kill()
    })
}
