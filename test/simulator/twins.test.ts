/** What the twins of a host promise to scenarios, through command lines at simulated peers. */
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { simGuestImage } from '../../simulator/guest.ts'
import type { SimHost } from '../../simulator/host.ts'
import { simKey } from '../../simulator/places.ts'
import { ABILITIES, simulated } from '../pairs/simulated.ts'
import { long } from '../tier.ts'

type Stage = Parameters<Parameters<typeof simulated>[0]>[0]

const CHUNK = 3

function deskOf(t: ExecutionContext, stage: Stage) {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-twins-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  const find = (name: string): { host: SimHost; vm: string } | undefined =>
    stage.cluster.hosts.flatMap((host) =>
      [...host.hypervisor.host.guests].flatMap(([vm, { machine, state }]) =>
        machine.name === name && state === 'running' ? { host, vm } : [],
      ),
    )[0]
  return {
    folder,
    find,
    run: async (line: string, peer = 'harbour-1', hasToFail = false): Promise<string> => {
      const { code, err, out } = await stage.type({ peer }, line.split(' '))
      t.is(code !== 0, hasToFail, `${line}\n${err}`)
      return out + err
    },
    write: (name: string, slot: number, text: string, acknowledged = (): void => {}): boolean => {
      const guest = find(name)
      return guest?.host.hypervisor.write(guest.vm, slot, CHUNK, Buffer.from(text), acknowledged) === true
    },
    read: (name: string, slot: number): string => {
      const guest = find(name)
      return Buffer.from(guest?.host.hypervisor.read(guest.vm, slot, CHUNK) ?? [])
        .toString('utf8', 0, 64)
        .replaceAll('\0', '')
    },
  }
}

const play =
  (run: (t: ExecutionContext, stage: Stage, desk: ReturnType<typeof deskOf>) => Promise<void>) =>
  (t: ExecutionContext) =>
    simulated(async (stage) => {
      await run(t, stage, deskOf(t, stage))
      t.deepEqual(
        stage.cluster.hosts.flatMap(({ bugs }) => bugs),
        [],
      )
    })

test(
  'a backup comes back at a host that never had its data',
  play(async (t, stage, { folder, read, run, write }) => {
    const { places } = stage.cluster
    await run('vm create till --image guest --host harbour-1 --disk 1MiB')
    t.true(write('till', 1, 'sold'))
    await run('vm backup till --to /backups')
    writeFileSync(join(folder, 'key'), simKey('/backups'))
    await run(`backup restore /backups till --as look --key-file ${folder}/key`, 'hill-1')
    await run('vm start look', 'hill-1')
    t.is(read('look', 1), 'sold')
    places.isDown = true
    t.regex(await run('vm backup till --to /backups', 'harbour-1', true), /does not answer/)
    t.is(places.backupsIn('/backups').length, 1)
  }),
)

long(
  'backups are made by a rule, verified, drilled and pruned',
  play(async (t, stage, { run }) => {
    const count = (): number => stage.cluster.places.backupsIn('s3://acme/godwit').length
    await run('vm create till --image guest --host harbour-1')
    await run('vm backup till --to s3://acme/godwit --plain --every 1m --keep 1h')
    await stage.until('a backup', () => count() > 0)
    await run('backup verify s3://acme/godwit')
    await run('backup drill s3://acme/godwit till')
    await stage.until('a second backup', () => count() > 1)
    t.regex(await run('backup list s3://acme/godwit', 'hill-1'), /till/)
    await run('backup prune s3://acme/godwit --keep 1s --yes')
    t.is(count(), 1)
  }),
)

long(
  'a live move carries the writes of its last moment',
  play(async (t, { cluster }, { find, read, run, write }) => {
    await run('vm create till --image guest --host harbour-1 --disk 1MiB')
    let last = 0
    const again = (): void => {
      if (find('till')?.host.terms.name === 'harbour-1' && write('till', 1, String(last + 1), () => last++))
        cluster.world.after(20, again)
    }
    again()
    await run('vm move till --to harbour-2 --mode live')
    t.true(last > 2)
    t.is(read('till', 1), String(last))
  }),
)

long(
  'a standby has each acknowledged write of a second disk',
  play(async (t, stage, { find, read, run, write }) => {
    await run('vm create till --image guest --host harbour-1 --disk 1MiB')
    await run('vm protect till --rpo 0 --failover automatic')
    await stage.linger()
    await stage.linger()
    const host = stage.cluster.host('harbour-1')
    const acknowledged: string[] = []
    t.true(write('till', 1, 'first', () => acknowledged.push('first')))
    await stage.until('the write', () => acknowledged.length > 0)
    for (const other of stage.cluster.hosts.slice(1)) stage.cluster.network.cut(host.terms.id, other.terms.id)
    t.true(write('till', 1, 'second', () => acknowledged.push('second')))
    t.false(write('till', 1, 'third'))
    await stage.linger()
    host.cutPower()
    await stage.until('the takeover', () => find('till') !== undefined)
    t.deepEqual([acknowledged, read('till', 1)], [['first'], 'first'])
  }),
)

long(
  'a VM that gets a disk while it is armed is armed again only with that disk',
  play(async (t, stage, { find, read, run, write }) => {
    await run('vm create till --image guest --host harbour-1 --rpo 0 --failover automatic')
    const host = stage.cluster.host('harbour-1')
    const isArmed = (): boolean =>
      host.node?.context.agreement.site.state.vms[find('till')?.vm ?? '']?.pair?.state === 'armed'
    await stage.until('its arming', isArmed)
    await run('vm set till --add-disk 1MiB --now')
    t.false(isArmed())
    t.true(write('till', 1, 'sold'))
    await stage.until('its second arming', isArmed)
    host.cutPower()
    await stage.until('the takeover', () => find('till') !== undefined)
    t.is(read('till', 1), 'sold')
  }),
)

long(
  'a container keeps its data through a move and a backup',
  play(async (t, stage, { read, run, write }) => {
    const { cluster } = stage
    for (const host of cluster.hosts) host.abilities = { ...ABILITIES, arch: 'x86_64' }
    await stage.linger()
    cluster.images.set(
      'docker://registry.example/app:1',
      simGuestImage({ seed: 9, bytes: 16_384, chunkBytes: 4_096, dataChunks: 1 }),
    )
    await run('image import app docker://registry.example/app:1')
    await run('run app --image app --host harbour-1 --disk-size 64MiB')
    t.deepEqual([write('app', 0, 'sold'), write('app', 1, 'sold')], [false, true])
    await run('vm snapshot create app')
    await run('vm move app --to harbour-2 --mode live', 'harbour-1', true)
    await run('vm move app --to harbour-2')
    await run('vm protect app --rpo 1m --replica hill')
    await run('vm backup app --to /backups --plain')
    t.true(write('app', 1, 'later'))
    await run('backup restore /backups app --yes')
    t.is(read('app', 1), 'sold')
  }),
)

long(
  'a disk that was plugged in is exported and imported',
  play(async (t, _, { folder, read, run, write }) => {
    await run('vm create till --image guest --host harbour-1')
    await run('vm set till --add-disk 1MiB --now')
    t.true(write('till', 1, 'sold'))
    await run(`vm export till ${folder} --format raw`)
    // The command checks that the files exist. Their content is in `cluster.images`.
    for (const slot of [0, 1]) writeFileSync(join(folder, `disk${slot}.raw`), 'twin')
    await run(`vm import ${folder} look`, 'hill-1')
    t.is(read('look', 1), 'sold')

    // An older version has accepted this rule.
    appendFileSync(join(folder, 'vm.yaml'), 'protect: { every: 1h, keep: "7d,4w,12m" }\n')
    t.regex(await run(`vm import ${folder} older`, 'hill-1'), /warning: .*write 12mo/)
    t.regex(await run('vm show older -o yaml', 'hill-1'), /7d,4w,12m/)
    t.is(read('older', 1), 'sold')
  }),
)

long(
  'a guest gets its device, and does not start on a taken port',
  play(async (t, stage, { find, run }) => {
    const host = stage.cluster.host('harbour-1')
    host.devices['printer'] = 'usb:04b8:0202'
    await stage.linger()
    await run('vm create till --image guest --device printer --forward 8080:80')
    t.is(find('till')?.host.terms.name, 'harbour-1')
    await run('vm stop till')
    host.listeners.push({ protocol: 'tcp', address: '', port: 8080 })
    t.regex(await run('vm start till', 'harbour-1', true), /8080/)
  }),
)

long(
  'a host that was slow, full and without its disks has its data again',
  play(async (t, stage, { find, read, run, write }) => {
    const host = stage.cluster.host('hill-1')
    const quick = host.slow(10)
    await run('vm create till --image guest --disk 1MiB', 'hill-1')
    quick()
    const makeRoom = host.fillDisk()
    t.false(write('till', 1, 'sold'))
    await run('vm snapshot till', 'hill-1', true)
    makeRoom()
    t.true(write('till', 1, 'sold'))
    const mount = host.unmountDisks()
    t.is(host.disks.shelf.vms.size, 0)
    await stage.linger()
    mount()
    await stage.until('its guest', () => find('till') !== undefined)
    t.is(read('till', 1), 'sold')
  }),
)
