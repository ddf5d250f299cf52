/** A last copy goes only by a command that says so, and an armed VM can start on its standby. Command lines on simulated peers. */
import { randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { seal } from '../../../../node/vm/user-data/envelope.ts'
import { withSealed } from '../../../../node/vm/user-data/sealed-user-data.ts'
import { simSealingKeys } from '../../../../simulator/user-data.ts'
import { openVolumes, stamp, stampOn } from '../../../../simulator/checkers/volumes.ts'
import { ABILITIES, simulated } from '../../../pairs/simulated.ts'
import { BRIDGE } from '../../../pairs/stage.ts'
import { longSerial } from '../../../tier.ts'

function deskOf(t: ExecutionContext, stage: Parameters<Parameters<typeof simulated>[0]>[0]) {
  const run = async (line: string, exit = 0): Promise<string> => {
    const { code, err, out } = await stage.type({ peer: 'harbour-3' }, line.split(' '))
    t.is(code, exit, `${line}\n${err}${out}`)
    return line.endsWith('--json') ? out : err + out
  }
  const items = async (line: string) =>
    (JSON.parse(await run(`${line} --json`)) as { items: Record<string, string>[] }).items
  return {
    stage,
    run,
    items,
    host: (name: string) => stage.cluster.host(name),
    volume: (name: string) => openVolumes(stage.cluster).find((each) => each.name === name)!.disk,
    sees: (line: string, text: RegExp) =>
      stage.until(`${text} in ${line}`, async () => text.test(await run(line))),
    history: async () =>
      (await items('vm points db')).flatMap(({ cause = '', id }) =>
        /snapshot|schedule/.test(cause) ? [id] : [],
      ),
    apply: (text: string): Promise<string> => {
      const folder = mkdtempSync(join(tmpdir(), 'godwit-inventory-'))
      t.teardown(() => rmSync(folder, { recursive: true }))
      writeFileSync(join(folder, 'all.yaml'), text)
      return run(`apply -f ${join(folder, 'all.yaml')} --wait`)
    },
  }
}

const played =
  (play: (desk: ReturnType<typeof deskOf>, t: ExecutionContext) => Promise<void>) => (t: ExecutionContext) =>
    simulated((stage) => play(deskOf(t, stage), t))

const CREATE = 'vm create db --image guest --host harbour-1'
const ARM = 'vm protect db --rpo 0 --failover automatic'
const ARMED = /armed, copy on/

for (const [at, lines] of [
  ['vm move db --to harbour-2', 'peer remove harbour-1 --yes'],
  ['peer drain harbour-1 --move-vms', 'peer remove harbour-1 --force --yes'],
].entries())
  (at === 0 ? test.serial : longSerial)(
    `snapshots, history and sole images outlast ${lines.join(', ')}`,
    played(async ({ history, run, sees }, t) => {
      await run(CREATE)
      await run('vm protect db --every 10s --keep 24h')
      await sees('vm points db', /schedule/)
      await run('vm snapshot create db one')
      const before = await history()
      t.regex(
        await run('peer remove harbour-1 --force --dry-run'),
        /the image disc.*the recovery points of db/,
      )
      for (const line of lines) t.notRegex(await run(line), /warning/)
      t.deepEqual((await history()).slice(0, before.length), before)
      await run('vm restore db --point one --yes')
      await run('vm create other --image disc')
    }),
  )

longSerial(
  'the last host of a site sends history after its VM, and stays for replicas only while they may be the last copy',
  played(async ({ history, host, run, sees, stage }, t) => {
    await run('peer remove hill/hill-2 --yes')
    await run('vm create db --image guest --host hill-1')
    await run('vm protect hill/db --every 10s --keep 24h')
    await run('vm create web --image guest --host harbour-1')
    await run('vm protect web --replica hill --rpo 30s')
    await sees('vm points web', /hill-1/)
    await sees('vm points db', /schedule/)
    const before = await history()
    await run('peer drain hill-1 --move-vms --to harbour-2')
    host('harbour-1').cutPower()
    await stage.until('hill misses the host of web', async () => {
      const { out } = await stage.type({ peer: 'hill-1' }, ['vm', 'list', '--json'])
      return /"hostState": ?"(unreachable|lost)"/.test(out)
    })
    t.regex(
      await run('peer remove hill/hill-1 --yes', 4),
      /still has the recovery points of web: no other host/,
    )
    await run('vm failover web --force --yes')
    await stage.linger()
    t.regex(
      await run('peer remove hill/hill-1 --yes'),
      /leave the mesh with .*hill-1: the recovery points of web\n/,
    )
    t.deepEqual((await history()).slice(0, before.length), before)
  }),
)

longSerial(
  'the last host of a site is removed after its VM has moved to the holder of its replicas',
  played(async ({ history, run, sees }, t) => {
    await run('peer remove hill/hill-2 --yes')
    await run('vm create db --image guest --host hill-1')
    await run('vm protect hill/db --every 10s --keep 24h --replica harbour-2 --rpo 30s')
    await sees('vm points db', /harbour-2/)
    const before = await history()
    await run('vm move db --to harbour-2')
    await run('peer remove hill/hill-1 --yes')
    t.deepEqual((await history()).slice(0, before.length), before)
  }),
)

test.serial(
  'a silent host from which a VM has failed over is removed only by force, or once it has handed its snapshots over',
  played(async ({ history, host, run, sees }, t) => {
    await run(CREATE)
    await run('vm snapshot create db one')
    const before = await history()
    await run('vm protect db --replica harbour-2 --rpo 30s')
    await run('peer drain harbour-1')
    await sees('vm points db', /harbour-2/)
    host('harbour-1').cutPower()
    await sees('vm list', /harbour-1 is (unreachable|lost)/)
    await run('vm failover db --force --yes')
    t.regex(await run('peer remove harbour-1 --yes', 4), /still has the earlier disks and snapshots of db/)
    t.regex(
      await run('peer remove harbour-1 --force --dry-run'),
      /take along the earlier disks and snapshots/,
    )
    host('harbour-1').start()
    await sees('peer remove harbour-1 --force --dry-run', /take along.* the kept disks of db/)
    // Kept disks are handed over as a recovery point, which their host makes a moment after its start.
    await sees('vm points db', /kept/)
    await run('peer remove harbour-1 --yes')
    t.deepEqual((await history()).slice(0, 1), before)
  }),
)

longSerial(
  'the volume of a VM whose host is dead survives on its standby',
  played(async ({ host, run, sees, stage, volume }, t) => {
    // The next VM needs this image, which must not die with harbour-1.
    await run('image pull guest')
    await run(`${CREATE} --volume data`)
    await run('vm protect db --rpo 0 --replica harbour-2')
    stamp(volume('data'), 'orders')
    await run('vm restart db')
    await sees('vm show db', /not armed, in sync/)
    // That report may be from before the restart.
    await stage.until(
      'the log to have the copy in sync',
      async () =>
        Object.values(host('harbour-2').node!.context.agreement.site.state.vms)[0]?.pair?.state === 'synced',
    )
    host('harbour-1').cutPower()
    await sees('vm list', /harbour-1 is (unreachable|lost)/)
    t.regex(await run('peer remove harbour-2 --yes', 4), /the synchronous copy of db/)
    t.regex(await run('vm delete db --yes', 4), /godwit vm failover harbour\/db --force/)
    await run('vm delete db --force --yes')
    await sees('volume list', /data +harbour +free/)
    await run('vm create next --image guest --volume data')
    t.is(stampOn(volume('data')), 'orders')
    t.regex(await run('peer remove harbour-1 --force --yes'), /not all that .*harbour-1 holds is known/)
  }),
)

for (const [holder, other] of [
  ['harbour-2', 'harbour-3'],
  ['harbour-3', 'harbour-2'],
])
  longSerial(
    `a VM goes to the holder of its replicas only as a last resort: ${holder}`,
    played(async ({ items, run }, t) => {
      await run(CREATE)
      await run(`vm protect db --replica ${holder} --rpo 30s`)
      await run('peer drain harbour-1 --move-vms')
      t.like(await items('vm list'), [{ host: other }])
      await run(`vm set db --require host!=${other}`)
      await run('rebalance --cold')
      t.like(await items('vm list'), [{ host: holder }])
    }),
  )

test.serial(
  'a VM is armed only while its standby has its port and its bridge',
  played(async ({ host, run, sees }, t) => {
    await run(`${CREATE} --forward 8080:80 --nic bridge=${BRIDGE}`)
    await run(`${ARM} --replica harbour-2`)
    t.regex(
      await run('vm create wiki --image guest --host harbour-2 --forward 8080:80'),
      /warning: wiki takes port 8080\/tcp on harbour-2, the standby of db/,
    )
    await run('vm create blog --image guest --host harbour-3 --forward 8080:80')
    await sees('status -o wide', /no host for db \(harbour-.: port 8080\/tcp is in use/)
    await run('vm stop blog')
    await sees('vm show db', /not armed.*harbour-2 cannot start it: port 8080\/tcp is in use by wiki/)
    await run('vm stop wiki')
    await sees('vm show db', ARMED)
    host('harbour-2').abilities = { ...ABILITIES, bridges: [] }
    await sees('vm show db', /not armed.*harbour-2 cannot start it: it has no bridge/)
  }),
)

longSerial(
  'the copy goes to a standby that can start the VM',
  played(async ({ run, sees }, t) => {
    await run(`${CREATE} --forward 8080:80`)
    await run('vm create wiki --image guest --host harbour-2 --forward 8080:80')
    t.regex(await run(ARM), /armed: harbour-3/)
    await run('vm move wiki --to harbour-3')
    await sees('vm show db', /armed, copy on harbour-2/)
  }),
)

longSerial(
  'a standby has the image of a waiting change and the secrets before the host dies',
  played(async ({ host, run, sees, stage }, t) => {
    const { id } = host('harbour-1').terms
    const audience = { site: 'harbour', project: 'default' }
    const envelope = seal(new Map([['pay', 'sesame']]), audience, [simSealingKeys(id).of(id)], () =>
      randomBytes(32),
    )
    const cloudInit = { userData: withSealed('#cloud-config\npassword: "${secret.pay}"\n', envelope) }
    const spec = { name: 'db', disks: [{ image: 'guest' }], cloudInit }
    t.like(await stage.ask('harbour-1', 'vm.create', { spec, host: 'harbour-1', start: true }), { ok: true })
    await run(`${ARM} --replica harbour-2`)
    await run('vm set db --cdrom disc')
    await stage.linger()
    await sees('vm show db', ARMED)
    host('harbour-1').cutPower()
    await sees('vm list', /harbour-2 +running/)
    const [guest] = host('harbour-2').hypervisor.host.guests.values()
    t.regex(guest?.machine.spec.cloudInit?.userData ?? '', /sesame/)
  }),
)

longSerial(
  "a fleet's VM moves inside its site, and a fleet without VMs is deleted at every site",
  played(async ({ apply, host, items, run, sees }, t) => {
    const file =
      'fleet: till\nsites: [hill]\nvm: { disks: [{ image: guest, replace: true }] }\nupdate: { bake: 1s }'
    await apply(file)
    await sees('vm list', /till .* running/)
    const [{ host: first } = {}] = await items('vm list')
    await run(`peer drain ${first} --move-vms`)
    t.regex(await run('vm move till --to harbour', 4), /fleet till keeps it at its site/)
    t.regex(
      await run('fleet delete till --yes', 4),
      /site hill has VMs of it[^]*fleet release till --site hill/,
    )
    await run('fleet release till --site hill')
    await sees('fleet sites', /left/)
    await run('fleet delete till --yes')
    t.deepEqual(
      [await items('fleet list'), host('hill-1').node?.context.agreement.site.state.fleets],
      [[], {}],
    )
    await run('vm delete hill/till --yes')
    await apply(file)
    t.like(await items('fleet sites'), [{ revision: 1, state: 'current' }])
  }),
)
