/** A site's bytes of the month: the forecast, crashes, other hosts and wrong clocks. */
import test from 'ava'
import { SiteTraffic } from '../../../node/observation/site-traffic.ts'
import { type ByPurpose, byPurpose } from '../../../protocols/traffic.ts'
import { Life } from '../../../simulator/peer-process.ts'
import { World } from '../../../simulator/world.ts'
import type { Store } from '../../../storage/store.ts'

const MINUTE_MS = 60_000
const DAY_MINUTES = 1_440

class Host {
  readonly world = new World(1)
  record: Uint8Array | undefined
  writes = 0
  other: { traffic: ReturnType<SiteTraffic['report']>; atMs: number } | undefined
  #offsetMs = Date.parse('2027-04-01')
  #fresh = byPurpose()
  #life: Life | undefined
  traffic = this.restart()

  /** As after kill -9. */
  restart(): SiteTraffic {
    this.#life?.end()
    this.#life = new Life(this.world, {})
    const clock = { ...this.#life.clock, wallMs: () => this.#offsetMs + this.world.nowMs }
    const store: Store = {
      recovered: (key) => (this.record ? [[key, this.record]] : []),
      write: ([op]) => {
        this.writes++
        if (op?.kind === 'put') this.record = op.value
      },
    }
    const take = (): ByPurpose => {
      const taken = this.#fresh
      this.#fresh = byPurpose()
      return taken
    }
    const sample = () => this.other && { sample: this.other, ageMs: this.world.nowMs - this.other.atMs }
    this.traffic = new SiteTraffic({ clock, store, meter: { take } }, { hosts: () => ['other'], sample })
    this.traffic.start()
    return this.traffic
  }

  setClock(date: string): void {
    this.#offsetMs = Date.parse(date) - this.world.nowMs
  }

  run(minutes: number, eachMinute: Partial<ByPurpose>): ReturnType<SiteTraffic['thisMonth']> {
    for (let n = 0; n < minutes; n++) {
      this.#fresh = { ...byPurpose(), ...eachMinute }
      this.world.run(this.world.nowMs + MINUTE_MS)
    }
    return this.traffic.thisMonth()
  }
}

test('the start, a move and a first replica count once in the forecast', (t) => {
  const host = new Host()
  t.is(host.run(1, { pings: 1_000, connections: 1e6 }).forecastBytes, undefined)
  const usual = 30 * DAY_MINUTES * 1_000 + 1e6
  t.is(host.run(2, { pings: 1_000 }).forecastBytes, usual)
  t.is(host.run(100, { pings: 1_000, moves: 1e7, replicas: 1e7 }).forecastBytes, usual + 2e9)
  t.is(host.run(400, { pings: 1_000 }).forecastBytes, usual + 2e9)
})

test('replicas that are sent every hour are in the forecast, also after a restart', (t) => {
  const host = new Host()
  for (let hour = 0; hour < 7; hour++) {
    host.run(1, { replicas: 1e7 })
    host.run(59, {})
  }
  t.is(host.restart().thisMonth().forecastBytes, 720e7)
})

test('an idle host writes four times an hour; a crash loses no move, and a stop nothing', (t) => {
  const host = new Host()
  host.run(1, { moves: 1e9 })
  host.writes = 0
  host.run(60, { pings: 1_000 })
  t.is(host.writes, 4)
  host.run(1, { moves: 1e7 })
  t.like(host.restart().thisMonth().bytes, { moves: 1.01e9, pings: 60_000 })
  host.run(1, { pings: 1 })
  host.traffic.stop()
  t.is(host.restart().thisMonth().bytes.pings, 60_001)
  host.record = Uint8Array.of(0xc1)
  t.is(host.restart().thisMonth().totalBytes, 0)
})

test('a host that is down stays in the total until the month ends', (t) => {
  const host = new Host()
  const other = new Host()
  other.run(1, { raft: 500 })
  host.other = { traffic: other.traffic.report(), atMs: 0 }
  host.run(2, { raft: 10 })
  host.restart()
  t.like(host.run(1, {}), { month: '2027-04', totalBytes: 510, ownBytes: { raft: 10 } })
  host.setClock('2027-05-01')
  host.other.atMs = host.world.nowMs
  t.like(host.run(1, { raft: 7 }), { month: '2027-05', totalBytes: 7 })
})

for (const wrong of ['1970-01-01', '2026-11-05', '2040-01-01'])
  test(`a clock that shows ${wrong} for a while loses nothing`, (t) => {
    const host = new Host()
    host.run(1, { raft: 100 })
    host.setClock(wrong)
    host.restart()
    host.run(1, { raft: 20 })
    host.setClock('2027-04-02')
    t.like(host.run(1, { raft: 3 }), { month: '2027-04', totalBytes: 123 })
  })
