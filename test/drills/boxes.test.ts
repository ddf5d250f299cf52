/** Real peers on unattended hosts: a first boot, a spare, a UPS that fails, and a bundle for a bug report. It needs root. */
import { execFileSync, spawn } from 'node:child_process'
import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { guestsOn, importGuest, printed } from '../e2e/guests.ts'
import { freePorts, killGuests, logOf, Mesh, type Peer, until } from '../e2e/support.ts'
import { commandsOf, newBox, replaceOnlyBox } from '../lab/boxes.ts'
import { EmulatedHost } from '../lab/emulated-host.ts'
import { listening } from '../protocols/web/servers.ts'

function open(t: ExecutionContext) {
  const mesh = new Mesh()
  t.timeout(900_000)
  t.teardown(() => mesh.close())
  return { mesh, ...commandsOf(mesh) }
}

const logs = (peer: Peer, what: RegExp): Promise<unknown> =>
  until(`${peer.name} to log ${what}`, () => what.test(readFileSync(logOf(peer), 'utf8')))

test.serial(
  'a box joins with the token in its image, after a wrong one, a cut line and a kill',
  async (t) => {
    const { mesh, shows, type } = open(t)
    const office = await mesh.peer('office', 'office')
    await mesh.form(office)
    const at = (file: string): string => join(mesh.folder, file)
    writeFileSync(at('shops.csv'), 'name,host\naalst,till\n')
    await type(office, `token create --sites ${at('shops.csv')} --to ${at('boxes')}`)
    await mesh.kill(office)

    const { box, token } = await newBox(mesh, 'box')
    writeFileSync(token, 'see the mail\n')
    mesh.launch(box)
    await logs(box, /has not joined yet.*token/)
    // As Notepad saves it.
    writeFileSync(token, `\uFEFF${readFileSync(at('boxes/aalst/till/token'), 'utf8').trim()}\r\n`, 'utf16le')
    await logs(box, /has not joined yet.*127\.0\.0\.1/)
    await mesh.kill(box)
    mesh.launch(box)
    await mesh.up(office)
    await shows(office, 'peer list', /till +aalst +alive/)
    await shows(office, 'site list -o json --filter name=aalst', /"limited": ?\{/)
    t.false(existsSync(token))
  },
)

test.serial('dead token files hide no valid one', async (t) => {
  const { mesh, shows, type } = open(t)
  const office = await mesh.peer('office', 'office')
  await mesh.form(office)
  const revoked = await type(office, 'token create --site ghent --trusted')
  await type(office, `token revoke ${/token (\w{26})/.exec(revoked)?.[1]}`)
  const { box, token } = await newBox(mesh, 'box')
  const beside = (name: string): string => join(dirname(token), name)
  writeFileSync(beside('TOKEN'), revoked)
  writeFileSync(beside('TOKEN.TXT'), revoked.slice(0, 60))
  mkdirSync(beside('Token'))
  mesh.launch(box)
  await logs(box, /has not joined yet.*TOKEN: .*revoked/)
  writeFileSync(token, await type(office, 'token create --site aalst --trusted'))
  await shows(office, 'peer list', / aalst +alive/)
  t.notRegex(await type(office, 'site list'), /ghent/)
})

test.serial('a box joins with the token on a volume labelled GODWIT', async (t) => {
  const { mesh, shows, type } = open(t)
  const office = await mesh.peer('office', 'office')
  await mesh.form(office)
  const stick = join(mesh.folder, 'stick')
  const dev = join(mesh.folder, 'dev')
  for (const folder of [stick, dev]) mkdirSync(folder)
  writeFileSync(join(stick, 'TOKEN.TXT'), await type(office, 'token create --site aalst --trusted'))
  execFileSync('mkfs.ext4', ['-q', '-L', 'GODWIT', '-d', stick, `${stick}.raw`, '4M'])
  const device = execFileSync('losetup', ['--find', '--show', `${stick}.raw`], { encoding: 'utf8' }).trim()
  t.teardown(() => void execFileSync('losetup', ['--detach', device]))
  // The link of udev, in a /dev that only this peer sees.
  const script = `mount -t tmpfs dev ${dev}; cp -a /dev/null /dev/urandom ${dev}; mkdir -p ${dev}/disk/by-label
    cp -a ${device} ${dev}/disk/by-label/GODWIT; mount --bind ${dev} /dev; exec "$@"`
  const { box } = await newBox(mesh, 'box', { prefix: ['unshare', '--mount', 'sh', '-euc', script, 'sh'] })
  await mesh.up(box)
  await shows(office, 'peer list', / aalst +alive/)
  t.notRegex(readFileSync(`/proc/${box.process?.pid}/mounts`, 'utf8'), /godwit-volume/)
})

test.serial(
  'a box under systemd takes its token from a USB stick with FAT that is plugged in later',
  async (t) => {
    const { mesh, type } = open(t)
    const office = await mesh.peer('office', 'office')
    const host = new EmulatedHost()
    t.teardown(() => host.close())
    await mesh.form(office)
    writeFileSync(join(host.folder, 'token'), await type(office, 'token create --site aalst --trusted -q'))
    writeFileSync(join(host.folder, 'stick'), Buffer.alloc(64 * 1024 ** 2))
    const stick =
      '-blockdev file,node-name=stick,filename=stick -device qemu-xhci -device usb-storage,drive=stick'
    await host.boot(stick.split(' '))
    await host.do('systemctl start --no-block godwit')
    await host.awaits("journalctl -u godwit | grep 'does not belong to a mesh'")
    await host.do(`busybox mkdosfs -n GODWIT /dev/sda; mount /dev/sda /media; cp /mnt/token /media/TOKEN.TXT; umount /media
    udevadm trigger /dev/sda`)
    // The machine has no network, so the address in the token is all that it can show.
    await t.notThrowsAsync(host.awaits(`journalctl -u godwit | grep 'has not joined yet.*127.0.0.1'`))
  },
)

test.serial(
  "a spare runs the VM of a shop's only box, and the old box keeps its disks when it returns",
  async (t) => {
    const { mesh, shows } = open(t)
    const { id, least, office, old, spare, warning } = await replaceOnlyBox(mesh)
    t.regex(warning, /till comes back as it was at/)
    t.true((printed(spare, id)[0]?.count ?? 0) >= least)
    await shows(office, 'vm list', /till +shop +box +running/)

    // Two peers of one machine never run the same VM, so the spare's guest would hide a fault.
    await mesh.kill(spare)
    await killGuests(spare)
    await mesh.open(old)
    await shows(old, 'vm plan', /a spare has replaced this host/)
    await until('the old guest to end', async () => (await guestsOn(old)).length === 0)
    t.true(readdirSync(join(old.folder, 'disks'), { recursive: true }).some((path) => path.includes(id)))
  },
)

/** NUT's dummy UPS. @returns The check of the Monitoring Plugins for it, and what sets its state. */
async function startUps(t: ExecutionContext, folder: string) {
  mkdirSync(folder)
  const [port] = await freePorts(1)
  const set = (state: string): void =>
    writeFileSync(join(folder, 'ups.seq'), `ups.status: ${state}\nTIMER 1\n`)
  set('OL')
  writeFileSync(join(folder, 'ups.conf'), 'pollinterval = 1\n[ups]\ndriver = dummy-ups\nport = ups.seq\n')
  writeFileSync(join(folder, 'upsd.conf'), `LISTEN 127.0.0.1 ${port}\n`)
  writeFileSync(join(folder, 'upsd.users'), '')
  const env = { NUT_CONFPATH: folder, NUT_STATEPATH: folder, NUT_ALTPIDPATH: folder }
  const [stopDriver] = [['dummy-ups', '-a', 'ups'], ['upsd']].map(([program = '', ...args]) => {
    const child = spawn(`/lib/nut/${program}`, [...args, '-D', '-u', 'root'], { env, stdio: 'ignore' })
    const stop = (): void => void child.kill('SIGKILL')
    t.teardown(stop)
    return stop
  })
  return {
    set,
    stopDriver: () => stopDriver?.(),
    check: `[${join(import.meta.dirname, '../../docs/examples/checks/ups')}, -H, 127.0.0.1, -p, '${port}', -u, ups]`,
  }
}

test.serial(
  'a UPS on its battery is a problem and an alert, and one that NUT has lost is no failing hardware',
  async (t) => {
    const { mesh, shows, type } = open(t)
    let alerts = ''
    const hook = createServer((request, response) =>
      request.on('data', (part) => (alerts += part)).on('end', () => response.end()),
    )
    const ups = await startUps(t, join(mesh.folder, 'nut'))
    const box = await mesh.peer('box', 'shop', { driver: 'tcg' })
    const office = await mesh.peer('office', 'office')
    const webhook = `http://127.0.0.1:${await listening(t, hook)}/`
    appendFileSync(
      box.config,
      `hostChecks: { ups: ${ups.check} }\nhostCheckSeconds: 1\nalerts: { webhook: '${webhook}' }\n`,
    )
    await mesh.form(office, box)
    await importGuest(mesh, box, 'guest')
    await shows(office, 'status', /All is well/)

    ups.set('OB')
    await shows(office, 'status', /ups is warning: .*On Battery/)
    ups.set('OB LB')
    await shows(office, 'status', /hardware of shop\/box is failing/)
    await type(box, 'vm create web --image guest --memory 32MiB --no-start')
    await until('the alert', () => alerts.includes('host-critical'))
    ups.set('OL')
    await shows(office, 'status', /All is well/)
    t.regex(await type(office, 'events'), /its check ups passes again/)
    ups.stopDriver()
    await shows(office, 'status', /ups is unknown/)
    t.notRegex(await type(office, 'status'), /is failing/)
  },
)

test.serial(
  'a bundle of another host has a profile and no secret, and one of a dead peer says what is missing',
  async (t) => {
    const { mesh, type } = open(t)
    const box = await mesh.peer('box', 'shop', { driver: 'tcg' })
    const office = await mesh.peer('office', 'office')
    const settings = [
      "alerts: { webhook: 'http://127.0.0.1:1/PLANTED', command: [/bin/true, PLANTED] }",
      'hostChecks: { raid: [/bin/true, --password, PLANTED] }',
      'placement: { command: [/bin/true, PLANTED] }',
      "traces: { endpoint: 'http://127.0.0.1:1/PLANTED' }",
    ]
    await mesh.form(office, box)
    await importGuest(mesh, box, 'guest')
    const at = (file: string): string => join(mesh.folder, file)
    writeFileSync(at('user-data'), '#cloud-config\npassword: PLANTED\n')
    await type(box, `vm create web --image guest --memory 32MiB --user-data ${at('user-data')}`)
    await mesh.end(box, 'SIGTERM')
    appendFileSync(box.config, `${settings.join('\n')}\n`)
    await mesh.up(box)
    const [token = ''] = (await type(box, 'token create')).split('\n')
    const read = (file = '*'): string =>
      execFileSync('tar', ['-xzOf', at('report.tar.gz'), '--wildcards', `godwit-bundle/${file}`], {
        encoding: 'utf8',
      })

    await until(
      'the office to reach it',
      async () => (await mesh.try(office, 'vm.show', { name: 'shop/web' })).ok,
    )
    t.notRegex(await type(office, `doctor --bundle ${at('report.tar.gz')} --host shop/box`), /missing/)
    t.true(JSON.parse(read('peer.cpuprofile')).samples.length > 100)
    t.regex(read('vm.list.json'), /"web"/)
    t.like(JSON.parse(read('config.json')), { hostChecks: { raid: ['/bin/true'] } })
    for (const secret of ['PLANTED', token]) t.false(read().includes(secret), secret)

    await mesh.kill(box)
    await type(box, `doctor --bundle ${at('report.tar.gz')}`)
    t.regex(read('missing.txt'), /what the peer knows is missing/)
    t.regex(read('doctor.json'), /qemu/)
    t.false(read().includes('PLANTED'))

    appendFileSync(box.config, 'cpus: PLANTED\n')
    await type(box, `doctor --bundle ${at('report.tar.gz')}`)
    t.regex(read(), /"kernel"/)
    t.regex(read('missing.txt'), /the configuration cannot be read/)
    t.false(read().includes('PLANTED'))
  },
)
