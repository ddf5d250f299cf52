/**
 * What a host does not use is not loaded. A package or a folder that is not in these tables fails here: load it with `import()` where it is
 * first needed, or add a row that says why every host needs it. The bundle is split at the same `import()`s as the sources that run here.
 */
import { readFileSync } from 'node:fs'
import { dirname, join, matchesGlob } from 'node:path'
import test from 'ava'
import { Mesh, must, type Peer } from './support.ts'

/** Patterns of packages that Godwit imports itself, of its folders without those below them, and of files; and what they are needed for. */
type Uses = Readonly<Record<string, string>>

const VM_LIST: Uses = {
  commander: 'parses the command line',
  'node{,/base,/config,/control}': 'finds the peer, and asks it',
  'node/cli{,/columns,/commands,/completion}': 'the table of all commands',
  'node/{vm,status/page,rpc/budget-text.ts,network/rule-text.ts}':
    'flags of a spec, and the texts of columns',
  protocols: 'errors and bounds',
  'protocols/rate/schedule.ts': 'the flag --bwlimit',
  'storage/{pipe-path,images/image-reader,files/{byte-stream,durable,holes,pipe-frames}}.ts':
    'commands that name files',
  '{node/cluster/peers/restart*,protocols/roles/{spread,targets}}.ts': 'the row of peer restart',
  'node/reconcile': 'the row of vm failover',
  'migration/move/not-begun.ts': 'commands that wait for a job',
}

const IDLE_PEER: Uses = {
  ...VM_LIST,
  '{libp2p,@multiformats/multiaddr,@libp2p/{crypto,identify,interface,peer-id,ping,tcp,yamux}}':
    'connections',
  '{@libp2p/tls,@peculiar/x509,asn1js}': 'the certificates of every connection',
  '@libp2p/{autonat,circuit-relay-v2,dcutr}': 'any peer may be behind a NAT, or be asked to help one that is',
  '@libp2p/{gossipsub,kad-dht}': 'reports, and where peers and images are',
  level: 'the store, the index of chunks and the history',
  msgpackr: 'messages and records',
  pino: 'the log',
  yaml: 'this peer has a configuration file',
  zod: 'checks the configuration and requests',
  'protocols/{compare,follow,journal,libp2p,membership,raft,reach,roles,telemetry}':
    'what idle peers say to each other',
  'protocols/{ask,bulk,guest,join,migration-stream,move,rate,removal,speed,swarm,tunnel}':
    'another peer may begin these at any time',
  'node/{tunnels,network/linux/tunnels-on-demand.ts}':
    'any peer may be asked to relay; the adapter is loaded then',
  '{node/features/networks/routing,protocols/cards}':
    'any peer passes on where the addresses of networks are',
  'storage{,/files,/hypercore,/images,/level}': 'the data folder',
  'storage/backup/{backups,on-demand}.ts': 'the port, without its adapter',
  'node/{agreement,data-folder,parts,peers,placement,raft,state,state/*}': 'its part in the groups',
  'node/features/volumes': 'any host may be handed the volumes of one that drains',
  'node/placement/*': 'any peer may lead its site, and its status tries the loss of each host',
  'node/drivers/power/{host-switch,needs}.ts':
    'any peer may have to wake another; Wake-on-LAN is loaded then',
  'node/{events,history,observation,problems}': 'what it measures and reports',
  'node/{api,api/*,rpc,rpc/operations,status}': 'any peer accepts any command',
  'node/observation/alerts/{alerts,conditions,schedule,services,target,targets}.ts':
    'the rules of alerts, without their adapters',
  'node/{drivers,drivers/common,drivers/qemu,drivers/qemu/*,guest-access,health,network}':
    'finds its guests at the start, and watches them',
  'node/drivers/container/{driver,needs}.ts': 'what it has for containers, and the port without its adapter',
  'node/drivers/network/linux/{needs,programs,routers-on-demand}.ts':
    'what it has for networks, and the port without its adapter',
  'node/{fleets,images,jobs,moving,pairing,points}':
    'resume their work at the start; as cores they cannot await a module',
  'migration/{availability,block-dedup,move,swarm,torrent}':
    'the rules of node/features/images/store and node/features/moves/host',
  '{migration/{gateway,live,ram},storage/nbd}':
    'ports that are opened at the start; their threads load the rest',
}

const ROOT = new URL('../../', import.meta.url).href
const LAUNCHER = join(import.meta.dirname, 'module-log.mjs')

const mesh = new Mesh()
const logOf = (name: string): string => join(mesh.folder, `${name}.modules`)
const logged = (name: string): Pick<Peer, 'launcher' | 'prefix'> => ({
  launcher: LAUNCHER,
  prefix: ['env', `MODULE_LOG=${logOf(name)}`],
})
let crane: Peer

test.before('a peer runs', async () => {
  crane = await mesh.peer('crane', 'harbour')
  must(await mesh.godwit(crane, ['init', '--site', 'harbour']))
  await mesh.up({ ...crane, ...logged('peer') })
})
test.after.always(() => mesh.close())

test('an idle peer loads only what it uses, also once its journal is written', async (t) => {
  must(await mesh.godwit(crane, ['events']))
  t.deepEqual(compare(logOf('peer'), IDLE_PEER), { withoutReason: [], unusedRows: [] })
})

test('vm list loads only what it uses', async (t) => {
  const socket = join(crane.folder, 'control.sock')
  must(await mesh.godwit({ ...crane, ...logged('list') }, ['vm', 'list', '--socket', socket]))
  t.deepEqual(compare(logOf('list'), VM_LIST), { withoutReason: [], unusedRows: [] })
})

function compare(log: string, uses: Uses): { withoutReason: string[]; unusedRows: string[] } {
  const importers = new Map<string, string>()
  for (const line of readFileSync(log, 'utf8').trim().split('\n')) {
    const [file = '', importer = ''] = line.replaceAll(ROOT, '').split(' ')
    if (file.startsWith('node:') || file === 'package.json' || importer.includes('node_modules/')) continue
    const group = /node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(file)?.[1] ?? file
    if (!importers.has(group)) importers.set(group, importer)
  }
  const [groups, patterns] = [[...importers.keys()].sort(), Object.keys(uses)]
  return {
    withoutReason: groups
      .filter((group) => !patterns.some((pattern) => covers(pattern, group)))
      .map((group) => `${group}, imported by ${importers.get(group)}`),
    unusedRows: patterns.filter((pattern) => !groups.some((group) => covers(pattern, group))),
  }
}

const covers = (pattern: string, group: string): boolean =>
  matchesGlob(group, pattern) || (/\.(ts|json)$/.test(group) && matchesGlob(dirname(group), pattern))
