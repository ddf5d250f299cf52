/**
 * Says which tier runs each test file:
 *
 *   quick         `npm test`, which must end within 180 s on 2 cores. A file here takes about 2 s of CPU at most
 *   integration   `npm run test:integration`: files that take longer, or that wait for QEMU or real connections. CI runs both
 *   long          only with `GODWIT_LONG=1`, which the parts of `npm run test:long` set
 *
 * A row names a folder of test/ with a slash at its end, or a file without `.test.ts`. `{a,b}` stands for one row with each name.
 * The longest row that fits a file decides, so a new file has the tier of its folder until a row names it.
 */
import { globSync } from 'node:fs'
import { join } from 'node:path'

export type Tier = 'quick' | 'integration' | 'long'
type Table = Readonly<Record<Tier, readonly string[]>>
type Row = { readonly tier: Tier; readonly path: string }

const TABLE: Table = {
  quick: [
    '{docs,faults,guest,migration,node,pairs,protocols,simulator,storage}/',
    '{architecture,tier-table}',
    // One VM really moves between two peers with QEMU.
    'e2e/move',
    // These start nothing, unlike the other files of their folders.
    'node/api/peer-requests',
    'node/drivers/qemu/{after-pause,cloud-init,command-line,guest-log,guest-server,guest-tree,run-state}',
    'protocols/libp2p/{dial-targets,kept-peers,lookup-turns,packet-loss,pulses,rules}',
  ],
  integration: [
    // These run real peers, QEMU or connections.
    '{e2e,lab,node/drivers/qemu,protocols/libp2p}/',
    // Most files of these folders simulate whole meshes.
    '{simulations,node/api}/',
    'node/features/{estates,fleets,moves,networks,setups}/',
    // These are the slow files of quick folders.
    'unyielded',
    'migration/{availability/cost-estimate,gateway/piece-hashes,gateway/url,live/migration-streams,ram/memory}',
    'migration/swarm/{blocks,busy-peers,manifest,read-order,swarm}',
    'node/{bundle,outside-input,placement/rules,reconcile/steps,state/recorded-logs,vm/record,vm/spec-options}',
    'node/features/{backups/restored-vm,backups/findings,points/losses,points/confirmations,points/inherited-rules}',
    'node/features/deletions/undelete',
    'node/cli/{destroying,dry-runs,first-tasks,join,launcher,right-command,true-applies,ui,whole-operations}',
    'node/cluster/{agreement/backup-generations,agreement/rival-generations,data-folder/restored-host}',
    'node/cluster/{peers/removed-destination,raft/group,raft/slow-hosts}',
    'node/features/points/deltas',
    'node/features/backups/{keys,pings,site-rule,slow-sites}',
    'node/features/{background-work,balance/loop,hosts/inventory,jobs/restarts,monitoring/absences,placement/sites}',
    'node/features/vms/{acknowledged-commands,arriving-vms,failing-start,lists,silent-hosts,work-completion}',
    'node/features/{backups/drill,failover/between-sites,failover/broken-path,failover/lost-majority}',
    'node/features/{failover/newest-settings,failover/silent-site,vms/twins}',
    'node/observation/alerts/{coverage,delivery,targets}',
    'node/observation/write-check',
    'node/toolkit/{namesakes,peer-names,resolver}',
    'protocols/{membership/cluster,raft/timing,rate/delay-based-rate}',
    'protocols/roles/{properties,roles,sides}',
    'simulator/{planted/planted,raft/scenarios,scenario,study/questions,swarm/simulation}',
    'storage/{backup/hangs,backup/places,files/images,full-disk,hypercore/copies,seal}',
  ],
  long: [
    '{drills,kvm,models,transfers,upgrade}/',
    'docs/commands',
    // CI runs this file as `test:pairs`.
    'pairs/simulated',
    // Real peers for what other files test with fewer processes.
    'e2e/{acknowledged,disk-full,first-release,images,join,loopback,replaced-alone,startup,unwritable-host}',
    'lab/{lab,nat}',
    'migration/gateway/gateway',
    // Further cases of two recoveries of one log. rival-generations.test.ts, and the scenarios `recover` and `restore`, stay in CI.
    'node/{cluster/agreement/commands,cluster/data-folder/replaced,features/moves/offer}-under-rival',
    // Further tools and shells for what launcher.test.ts and storage/files/images.test.ts test.
    'node/{cli/shells,features/images/image-forms}',
    // They measure, with large inputs or for seconds.
    'migration/live/loopback',
    'node/{api/scale,features/images/event-loop}',
    'protocols/libp2p/rates',
  ],
}

const root = join(import.meta.dirname, '..')

/** Lists the files of a tier. Like all paths here, they are relative to the repository. */
export function filesIn(tier: Tier): string[] {
  const rows = rowsOf(TABLE)
  return globSync('test/**/*.test.ts', { cwd: root })
    .filter((file) => decidingRows(file, rows).some((row) => row.tier === tier))
    .toSorted()
}

/** Says what to do about each of these files that has no tier or two, and about each row that fits none of them. */
export function faultsOf(files: readonly string[], table = TABLE): string[] {
  const rows = rowsOf(table)
  const misplaced = files.flatMap((file) => {
    if (!/^test\/.*\.test\.ts$/.test(file))
      return `${file} belongs to no tier: make it a .test.ts file in test/`
    const tiers = decidingRows(file, rows).map(({ tier }) => tier)
    if (tiers.length === 0) return `${file} belongs to no tier: add it or its folder to test/tier-table.ts`
    if (tiers.length === 1) return []
    return `${file} belongs to ${tiers.join(' and ')}: keep one of its rows in test/tier-table.ts`
  })
  const unused = rows
    .filter((row) => !files.some((file) => fits(row, file)))
    .map(({ path }) => `no test file is at ${path}: remove it from test/tier-table.ts`)
  return [...misplaced, ...unused]
}

function rowsOf(table: Table): Row[] {
  return (Object.keys(table) as Tier[]).flatMap((tier) =>
    table[tier].flatMap(expand).map((name) => ({
      tier,
      path: name.endsWith('/') ? `test/${name}` : `test/${name}.test.ts`,
    })),
  )
}

function expand(row: string): string[] {
  const [braces, names] = /\{(.*?)\}/.exec(row) ?? []
  if (braces === undefined || names === undefined) return [row]
  return names.split(',').flatMap((name) => expand(row.replace(braces, name)))
}

function decidingRows(file: string, rows: readonly Row[]): Row[] {
  const fitting = rows.filter((row) => fits(row, file))
  const longest = Math.max(...fitting.map(({ path }) => path.length))
  return fitting.filter(({ path }) => path.length === longest)
}

const fits = ({ path }: Row, file: string): boolean => file.startsWith(path)
