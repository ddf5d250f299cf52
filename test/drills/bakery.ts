/** A chain of bakeries on simulated peers, for the pages of the web console. Once it is set up, it runs at the speed of real time. */
import { VERSION } from '../../node/base/version.ts'
import type { Io } from '../../node/cli/invocation.ts'
import { checkParams } from '../../node/endpoints/control/answer.ts'
import { CONTROL_MAJOR } from '../../node/endpoints/control/protocol.ts'
import type { Method } from '../../node/rpc/operations.ts'
import { ok } from '../../protocols/outcome.ts'
import { spelled } from '../../protocols/wording/phrases.ts'
import { Cluster } from '../../simulator/cluster.ts'
import { simGuestImage } from '../../simulator/guest.ts'
import { realKeys } from '../../simulator/peer-keys.ts'
import { Terminals } from '../../simulator/terminals.ts'
import { World } from '../../simulator/world.ts'
import { ABILITIES } from '../pairs/simulated.ts'

const HOSTS = { office: 3, airport: 1, depot: 2, harbour: 2, market: 1, 'old-town': 1, station: 1 }
const TILLS = {
  fleet: 'till',
  sites: ['airport', 'harbour', 'market', 'old-town', 'station'],
  vm: { memory: '2GiB', disks: [{ image: 'till-base' }] },
  update: { waves: ['40%', '100%'], bake: '10s' },
}
const MINUTE_MS = 60_000
const STEP_MS = 50

/** A number is a pause in minutes, and an object is applied as a file. */
const STORY = [
  'image import debian-13 /debian-13 --format raw',
  'image import till-base /till-base --format raw',
  'network create backoffice --subnet 10.40.0.0/16',
  'network rule add backoffice allow --from web --to database --port 5432',
  TILLS,
  'vm create orders --image debian-13 --cpus 2 --memory 4GiB --nic backoffice --tag database --host office-1',
  'vm create webshop --image debian-13 --cpus 2 --memory 2GiB --nic backoffice --tag web --host office-2',
  'vm create accounts --image debian-13 --memory 4GiB --nic user --forward 8022:22 --host office-3',
  'vm create wiki --image debian-13 --memory 1GiB --nic backoffice --host office-1',
  'vm create routes --image debian-13 --memory 2GiB --nic backoffice --site depot',
  'vm create labels --image debian-13 --memory 1GiB --nic user --site depot --no-start',
  'vm create cameras --image debian-13 --memory 4GiB --nic user --site harbour',
  'volume create receipts --size 8MiB',
  'vm protect orders --every 1m --replica depot --rpo 0 --failover automatic',
  'vm backup orders --to /mnt/nas/godwit --every 1d --at 02:30',
  'vm backup orders accounts --to /mnt/nas/godwit',
  2,
  'vm snapshot create orders before-prices',
  'vm move wiki --to depot',
  { ...TILLS, vm: { ...TILLS.vm, memory: '3GiB' }, update: { ...TILLS.update, bake: '4h' } },
  1,
]

export type Bakery = {
  /** Lets a command reach the peer `office-1`. */
  readonly connect: NonNullable<Io['connect']>
  readonly cluster: Cluster
  close(): void
}

/** The site `airport` is cut off. */
export async function openBakery(): Promise<Bakery> {
  const world = new World(1)
  const image = (seed: number) => simGuestImage({ seed, bytes: 64 * 1024, chunkBytes: 4_096, dataChunks: 2 })
  const cluster = new Cluster(world, {
    sites: Object.entries(HOSTS).map(([name, peers]) => ({ name, peers })),
    memoryMiB: 16_384,
    images: new Map(['/debian-13', '/till-base'].map((name, seed) => [name, image(seed)])),
    keysOf: realKeys,
  })
  for (const host of cluster.hosts) host.abilities = { ...ABILITIES, bridges: ['br0'] }
  const office = cluster.host('office-1')
  const terminals = new Terminals(world)
  const type = async (line: string, input?: string): Promise<void> => {
    const { code, err, out } = await terminals.type(office, line.split(' '), input)
    if (code !== 0) throw new Error(`${line}: ${out}${err}`)
  }
  const play = async (): Promise<void> => {
    await terminals.wait((done) => cluster.form(() => done(undefined)))
    await terminals.sleep(MINUTE_MS / 2)
    for (const step of STORY) {
      if (typeof step === 'number') await terminals.sleep(step * MINUTE_MS)
      else await (typeof step === 'string' ? type(step) : type('apply -f - --yes', JSON.stringify(step)))
    }
    cluster.network.cutSite('airport')
    await terminals.sleep(3 * MINUTE_MS)
  }
  await terminals.drive(play(), 60 * MINUTE_MS, () => {})
  const timer = setInterval(() => world.run(world.nowMs + STEP_MS), STEP_MS)
  const sent = <T>(value: T): T => JSON.parse(JSON.stringify(value ?? null)) as T
  return {
    cluster,
    close: () => clearInterval(timer),
    connect: () =>
      ok({
        hello: { version: VERSION, protocol: CONTROL_MAJOR, peer: 'office-1' },
        isClosed: () => false,
        close: () => {},
        ask: (method, params) =>
          new Promise((resolve) => {
            const checked = checkParams(method as Method, sent(params))
            if (!checked.ok) return resolve(checked)
            const asOf = new Date(world.clock().wallMs()).toISOString()
            office.node?.ask(method, checked.value, (outcome) =>
              resolve(outcome.ok ? ok({ value: sent(outcome.value), asOf }) : spelled(outcome)),
            )
          }),
      }),
  }
}
