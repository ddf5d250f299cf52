/** A Debian from the catalog, without a guest agent, on a LAN without internet, for an operator without a key. It needs root. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { Mesh, must } from '../e2e/support.ts'
import { serverImage } from '../guest/server-image.ts'

const LIMIT_MS = 30 * 60_000
/** The offset of the root file system in the disk of debian-server.sh. */
const ROOT_AT = 193 * 1024 ** 2
const REMOVED = [
  '/usr/sbin/qemu-ga',
  '/etc/systemd/system/multi-user.target.wants/ledger.service',
  '/etc/systemd/system/multi-user.target.wants/postgresql.service',
]
/** Makes a host with a bridge and its own /etc/qemu. The LAN's router is in a further namespace. */
const HOST = `
mount -t sysfs sysfs /sys; mount -t overlay -o lowerdir=$PWD/etc:/etc overlay /etc; mount --bind etc/qemu /etc/qemu
ip link set lo up; ip link add br0 up type bridge; ip address add 192.168.77.2/24 dev br0
unshare -n sh -ec 'ip link add lan up type veth peer name port netns $PPID; ip address add 192.168.77.1/24 dev lan
  nsenter -t $PPID -n ip link set port up master br0; echo ready
  exec dnsmasq -d -p0 -9 -C /dev/null --no-ping -F 192.168.77.50,192.168.77.50' &
read -r _ || kill $!`

const mesh = new Mesh()
test.after.always(() => mesh.close())

test('`vm ssh` works right after `vm create`, and `vm show` has the address', async (t) => {
  t.timeout(LIMIT_MS)
  const file = (name: string): string => join(mesh.folder, name)
  execFileSync('qemu-img', ['convert', await serverImage(), file('debian.raw')])
  for (const path of REMOVED)
    execFileSync('debugfs', ['-w', '-R', `rm ${path}`, `${file('debian.raw')}?offset=${ROOT_AT}`], {
      stdio: 'pipe',
    })
  mkdirSync(file('etc/qemu'), { recursive: true })
  const host = spawn('unshare', ['-mn', 'sh', '-ec', HOST], { cwd: mesh.folder })
  t.teardown(() => void host.stdin.end())
  await once(host.stdout, 'data', { signal: AbortSignal.timeout(30_000) })
  const prefix = ['nsenter', '-t', String(host.pid), '-m', '-n']
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', memoryMiB: 2_048, prefix })
  await mesh.form(quay)
  const run = (line: string) =>
    mesh.godwit(quay, line.split(' '), {
      env: { HOME: mesh.folder, XDG_CONFIG_HOME: mesh.folder },
      limitMs: LIMIT_MS,
    })
  const cloud = { name: 'debian:12', user: 'debian', arch: 'x86-64' }
  const { job } = await mesh.ask<{ job: string }>(quay, 'image.import', {
    name: 'debian-12',
    path: file('debian.raw'),
    cloud,
  })
  must(await run(`job watch ${job}`))
  must(await run('image rename debian-12 base'))

  t.regex((await run('vm create web --image base --nic br0')).err, /--nic bridge=br0/)
  const create = 'vm create web --image base --nic bridge=br0'
  t.regex((await run(create)).err, /echo 'allow br0' >> \/etc\/qemu\/bridge.conf/)
  writeFileSync(file('etc/qemu/bridge.conf'), 'allow br0\n')
  must(await run(create))
  t.regex((await run('vm exec web true')).err, /may still be booting/)
  const ssh = `vm ssh web -- -F /dev/null -o UserKnownHostsFile=${file('known')}`
  const first = await run(`${ssh} id -un`)
  t.is(first.out, 'debian\n', first.err)
  t.regex(must(await run('vm show web')).out, /192\.168\.77\.50/)
  // cloud-init ends without a complaint about the script, which goes on trying to install the agent.
  const result = '/run/cloud-init/result.json'
  const { out } = await run(
    `${ssh} until test -e ${result}; do sleep 2; done; sleep 5; cat ${result} /var/log/godwit-agent.log; pgrep -l godwit-agent`,
  )
  t.notRegex(out, /write.files|scripts.per.boot/)
  t.regex(out, /\d+ godwit-agent\n$/)
})
