/** Stacks, limits and what hosts offer, through the command line of simulated peers. test/drills/homelab/ has real guests. */
import test, { type ExecutionContext } from 'ava'
import { Cluster } from '../../simulator/cluster.ts'
import { simGuestImage } from '../../simulator/guest.ts'
import { realKeys } from '../../simulator/peer-keys.ts'
import { Terminals } from '../../simulator/terminals.ts'
import { World } from '../../simulator/world.ts'
import { ABILITIES } from '../pairs/simulated.ts'

type Type = (line: string, document?: object) => Promise<string>

const IMAGE = 'registry.example/app:1'
const ABLE = { ...ABILITIES, arch: 'x86_64' }
const offer = (name: string, kind: string) => ({ name, kind, path: `/srv/${name}`, projects: ['default'] })

/** Only harbour-2 has folders and devices, and only harbour-1 can filter its LAN. */
const homelab = (title: string, play: (t: ExecutionContext, type: Type) => Promise<void>): void =>
  test(title, (t) => {
    const world = new World(1)
    const terminals = new Terminals(world)
    const images = new Map([
      [`docker://${IMAGE}`, simGuestImage({ seed: 1, bytes: 65_536, chunkBytes: 4_096, dataChunks: 2 })],
    ])
    const sites = [{ name: 'harbour', peers: 2 }]
    const cluster = new Cluster(world, { sites, cpus: 4, memoryMiB: 16_384, images, keysOf: realKeys })
    cluster.host('harbour-1').abilities = { ...ABLE, lan: { isBridge: true, projects: [] } }
    cluster.host('harbour-2').abilities = {
      ...ABLE,
      folders: ['media'],
      offers: [offer('media', 'folder'), offer('gpu', 'render'), offer('stick', 'serial')],
      lan: { isBridge: false, projects: [] },
    }
    const type: Type = async (line, document = {}) => {
      const { code, err, out } = await terminals.type(
        cluster.host('harbour-1'),
        line.split(' '),
        JSON.stringify(document),
      )
      return `${code} ${out}${err}`
    }
    const played = async (): Promise<void> => {
      await terminals.wait((done) => cluster.form(() => done(undefined)))
      await terminals.sleep(15_000)
      await play(t, type)
    }
    return terminals.drive(played(), 3_600_000, () => {})
  })

const stack = (services: object, more = {}) => ({ name: 'mill', services, ...more })

homelab(
  'thirty containers with large limits fit one host, but a quota counts their limits',
  async (t, type) => {
    const service = { image: IMAGE, mem_limit: '2g', cpus: 1.5, network_mode: 'none' }
    const services = Object.fromEntries(Array.from({ length: 30 }, (_, at) => [`s${at}`, service]))
    t.regex(await type('apply -f -', stack(services, { 'x-godwit': { host: 'harbour-1' } })), /^0 /)
    t.is((await type('vm list')).match(/harbour-1 +running/g)?.length, 30)
    await type('project create team --memory 3GiB')
    const inTeam = { name: 'team', 'x-godwit': { project: 'team' } }
    t.regex(await type('apply -f -', stack({ a: service, b: service }, inTeam)), /^[^0].*quota/s)
    t.regex(
      await type('apply -f -', stack({ a: { image: IMAGE } }, inTeam)),
      /^0 .*gets 512 MiB, because its project has a quota/s,
    )
  },
)

homelab(
  'apply changes only what differs, names what it leaves out, and prunes only when asked',
  async (t, type) => {
    const web = (password: string) => ({ image: IMAGE, environment: { DB_PASSWORD: password }, pid: 'host' })
    const db = { image: IMAGE, volumes: ['data:/data'] }
    const file = (services: object) => stack(services, { volumes: { data: {} } })
    t.regex(await type('apply -f -', file({ web: web('swordfish'), db })), /^0 .*left out: services.web.pid/s)
    t.notRegex(await type('vm show mill-web -o json'), /swordfish/)
    t.regex(await type('diff -f - --detailed-exitcode', file({ web: web('swordfish'), db })), /^0 /)
    const updated = await type('apply -f -', file({ web: web('marlin'), db }))
    t.regex(updated, /^0 .*starting mill-web/s)
    t.notRegex(updated, /starting mill-db|marlin|swordfish/)
    t.regex(await type('apply -f -', file({ web: web('marlin') })), /mill-db is not in the file, and stays/)
    t.regex(await type('apply -f - --prune --yes', file({ web: web('marlin') })), /^0 /)
    t.notRegex(await type('vm list'), /mill-db/)
    t.regex(await type('volume list'), /mill-data/)
  },
)

homelab("an absolute path stays a host's folder, and pins its container like a stick", async (t, type) => {
  const mounting = (path: string) => stack({ web: { image: IMAGE, volumes: [`${path}:/films`] } })
  t.regex(await type('apply -f -', mounting('/srv/other')), /^2 .*folders: \{ other: "\/srv\/other" \}/s)
  t.regex(await type('apply -f -', mounting('/srv/media/films')), /^0 /)
  t.regex(await type('vm show mill-web -o json'), /"folder": ?"media",\s*"subpath": ?"films"/)
  t.regex(await type('vm move mill-web --to harbour-1 --yes'), /^[^0].*folder/s)
  t.regex(await type(`run hub --image ${IMAGE} --device stick`), /^0 .*harbour-2/s)
  t.regex(await type('vm move hub --to harbour-1 --yes'), /^[^0].*stick of its host/s)
  await type('project create team')
  t.regex(await type(`run other --image ${IMAGE} --device gpu --project team`), /^[^0].*offeredTo/s)
})

homelab('a NIC with rules never moves to a host that cannot filter it', async (t, type) => {
  t.regex(await type(`run web --image ${IMAGE} --nic lan --host harbour-1`), /^0 /)
  t.regex(await type('vm rule add web allow --from 192.0.2.0/24 --port 22'), /^0 /)
  t.regex(await type('vm rule list web'), /1 +allow +192.0.2.0\/24 +guest +22\/tcp/)
  t.regex(await type('vm move web --to harbour-2 --yes'), /^[^0].*cannot filter/s)
  t.regex(await type('vm rule remove web 1'), /^0 /)
  t.regex(await type('vm move web --to harbour-2 --yes'), /^0 /)
  t.regex(await type('vm rule default web deny'), /^[^0].*cannot filter/s)
})
