/**
 * What a host does not use is not loaded. A package or a folder that is not in these tables fails here: load it with `import()` where it is
 * first needed, or add a row that says why every host needs it. The bundle is split at the same `import()`s as the sources that run here.
 */
import { readFileSync } from 'node:fs'
import { dirname, join, matchesGlob } from 'node:path'
import test from 'ava'
import { readNames } from '../../node/endpoints/control/names-file.ts'
import { Mesh, must, type Peer, until } from './support.ts'

/** Patterns of packages that Godwit imports itself, of its folders without those below them, and of files; and what they are needed for. */
type Uses = Readonly<Record<string, string>>

const VM_LIST: Uses = {
  commander: 'parses the command line',
  '@exodus/bytes': 'decodes the files that commands take, and the configuration',
  'node/{main.ts,base,base/config,endpoints/control}': 'finds the peer, and asks it',
  'node/cli{,/columns,/commands,/commands/*,/completion,/input,/output,/waits}': 'the table of all commands',
  'node/{vm,vm/!(imports),endpoints/status/page/job-steps.ts,base/events/plain-text.ts,rpc/budget-text.ts,drivers/network/rule-text.ts}':
    'flags of a spec, and the texts of columns',
  'node/cli/credentials/key-file.ts': 'the rows of backup',
  'node/rpc/exact-names.ts': 'the rows of commands that destroy something',
  'node/features/older-peers/{command-requests,received}.ts': 'the peer may run an older release',
  'protocols{,/errors,/wording}': 'errors and bounds',
  'protocols/rate/schedule.ts': 'the flag --bwlimit',
  'protocols/web/address-attempts.ts': 'any command may connect to a name over a slow link',
  'storage/{pipe-path,zeros,images/image-reader,files/{import/{byte-stream,pipe-frames},system/{durable,full-writes,holes,inodes}}}.ts':
    'commands that name files',
  '{node/cluster/peers/restart*,protocols/roles/{spread,targets}}.ts': 'the row of peer restart',
  'node/reconcile/stop-order.ts': 'the row of vm failover',
  'node/features/failover/lost-site/hopeless-vms.ts': 'the row of site recover',
  '{migration/move/not-begun,node/rpc/{job-kinds,skipped-parts}}.ts': 'commands that wait for a job',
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
  'node/cli/boxes/join-files.ts': 'looks for a token at the start',
  zod: 'checks the configuration and requests',
  'protocols/{compare,follow,journal,libp2p,membership,raft,reach,roles,telemetry}':
    'what idle peers say to each other',
  'protocols/{ask,bulk,guest,join,migration-stream,move,rate,removal,speed,successor,swarm,tunnel}':
    'another peer may begin these at any time',
  'node/{features/networks/{setup.ts,tunnels},drivers/network/linux/tunnels-on-demand.ts}':
    'any peer may be asked to relay; the adapter is loaded then',
  '{node/features/networks/routing,protocols/cards}':
    'any peer passes on where the addresses of networks are',
  'storage{,/files/!(containers),/hypercore,/images,/level}': 'the data folder',
  'storage/backup/{backups,peer-backups,local-images,objects}.ts':
    'the port, without the code of its processes',
  'node{,/parts,/toolkit,/toolkit/jobs,/features}': 'the peer itself, its runners, and the list of features',
  'node/{cluster/*,state,state/*,placement}': 'its part in the groups',
  'node/placement/{planner,policy,sites}': 'the schemas of policies, prices and plans',
  'node/drivers/power/host-switch.ts': 'any peer may have to wake another; Wake-on-LAN is loaded then',
  'node/{base/events,observation,observation/history}': 'what it measures and reports',
  'node/api/scopes/mesh-commands.ts': 'any peer checks any proposal',
  'node/{api,api/signers,rpc,rpc/operations,endpoints/status}': 'any peer checks any request',
  'node/observation/alerts/{services,targets}.ts': 'checks the configuration of alerts',
  'node/{reconcile,features/vms/health,drivers,drivers/{common,guest-access,network,qemu,qemu/*,qemu/disks/*}}':
    'finds its guests at the start, and watches them',
  'node/drivers/container/{driver,needs}.ts': 'what it has for containers, and the port without its adapter',
  'node/drivers/network/linux/{needs,programs,routers-on-demand}.ts':
    'what it has for networks, and the port without its adapter',
  'node/features/moves/host': 'resumes its moves at the start, and another peer may begin one at any time',
  'node/features/points/host': 'another peer may send a replica at any time',
  'node/features/failover/{setup.ts,roles.ts,pairing,between-sites,leases}':
    'the leases of guests must not wait for a module',
  'node/features/early-starts/begin.ts': 'any VM of the host may have to start early',
  'node/features/images/{mesh-references.ts,store}': 'serves chunks, and keeps images from being pruned',
  'node/features/volumes/{host-volumes,salvage-marks,shelf}.ts':
    'any host may be handed the volumes of one that drains',
  'node/features/older-peers': 'a peer of another release may be asked at any time',
  'node/features/vms/{device-release,disk-labelling,work-completion}.ts': 'loops of every host',
  'node/features/volumes/views.ts': 'any answer may need the hint of a volume',
  'node/features/backups/findings.ts': 'each report of a VM reads what was found wrong with its backups',
  'node/features/backups/backup-turns.ts': "each report of a VM reads its backup's fault",
  'node/features/mesh/{join-listener,operators,viewer-tokens}.ts': 'admits peers, operators and viewers',
  'node/features/{mesh/{metering,show,signers},vms/{automatic-failover,copy-view,list,site-failover-view}}.ts':
    'the names for shell completion',
  'node/features/monitoring/events': 'this test asks for events',
  'migration/{availability,block-dedup,hard-compression.ts,move,swarm,torrent}':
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
  // A request for its status would load the features that report problems.
  mesh.launch({ ...crane, ...logged('peer') })
  await until('the peer to be ready', () => readNames(crane.folder)?.peer.length === 1)
})
test.after.always(() => mesh.close())

test.serial('an idle peer loads only what it uses, also once its journal is written', async (t) => {
  must(await mesh.godwit(crane, ['events']))
  t.deepEqual(compare(logOf('peer'), IDLE_PEER), { withoutReason: [], unusedRows: [] })
})

test.serial('vm list loads only what it uses', async (t) => {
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
  const groups = [...importers.keys()].sort()
  const patterns = Object.keys(uses)
  return {
    withoutReason: groups
      .filter((group) => !patterns.some((pattern) => covers(pattern, group)))
      .map((group) => `${group}, imported by ${importers.get(group)}`),
    unusedRows: patterns.filter((pattern) => !groups.some((group) => covers(pattern, group))),
  }
}

const covers = (pattern: string, group: string): boolean =>
  matchesGlob(group, pattern) || (/\.(ts|json)$/.test(group) && matchesGlob(dirname(group), pattern))
