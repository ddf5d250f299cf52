/** What a real container can leave in a folder of its host, and what its NAT reaches there. */
import '../../own-network.ts'
import { execFileSync } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { appendFileSync, mkdirSync, readdirSync, readlinkSync, statSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import test from 'ava'
import { textOf } from '../../../node/base/files.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { busyboxImage, systemRoot } from '../../lab/container-images.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'

const PORT = 8125
/** Tries each way to give a file in the folder ARGV[0] a setuid or setgid bit or a capability, and to make a device. */
const MARK = String.raw`
  my $top = shift;
  sub made { my $path = "$top/$_[0]"; open my $file, '>', $path; ($path, $file) }
  for my $mode (04755, 02755) {
    chmod $mode, (made("chmod$mode"))[0];
    chmod $mode, (made("fchmod$mode"))[1];
    sysopen my $file, "$top/open$mode", 0101, $mode;
    syscall 259, -100, my $node = "$top/mknod$mode", 0100000 | $mode, 0;
    syscall 437, -100, my $path = "$top/openat2$mode", my $how = pack('Q3', 0101, $mode, 0), 24;
  }
  syscall 259, -100, my $device = "$top/device", 060666, 0x800;
  my ($name, $value) = ('security.capability', pack 'V5', 0x2000001, 1 << 7, 0, 0, 0);
  print syscall(188, (made('capable'))[0], $name, $value, 20, 0) == 0 ? 'capable' : 'refused';
  chmod 01777, (made('plain'))[0] or print ' and no plain mode'`
/** Sends a datagram for 127.0.0.1 out of eth0, and one for the address ARGV[0]. */
const SEND = String.raw`
  open my $index, '<', '/sys/class/net/eth0/ifindex';
  socket my $wire, 17, 3, 0;
  bind $wire, pack 'S n i x12', 17, 0, scalar <$index>;
  my $port = 4000;
  for ('127.0.0.1', shift) {
    my $ip = pack 'n5 n C4 C4', 0x4500, 28 + length, 0, 0, 0x4011, 0, 10, 0, 2, 15, split /[.]/;
    my $sum = unpack '%32n*', $ip;
    substr $ip, 10, 2, pack 'n', ~($sum + ($sum >> 16)) & 0xffff;
    syswrite $wire, pack('H28', '52550a0002025254001234560800') . $ip . pack('n4', ++$port, ${PORT}, 8 + length, 0) . $_;
  }`

const mesh = new Mesh()
let quay: Peer
const godwit = async (line: string, ...more: string[]): Promise<string> =>
  must(await mesh.godwit(quay, [...line.split(' '), ...more], { limitMs: 300_000 })).out.trim()
const shared = (): string => join(mesh.folder, 'shared')

test.before(async (t) => {
  t.timeout(600_000)
  useOwnGroups()
  mkdirSync(shared())
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  appendFileSync(quay.config, `folders: { shared: ${shared()} }\n`)
  await mesh.form(quay)
  const addPerl = 'cp -L --parents /usr/bin/perl $(ldd /usr/bin/perl | grep -o "/[^ ]*") "$0"'
  const change = (root: string): void => void execFileSync('sh', ['-ec', addPerl, root])
  await godwit('image import box', busyboxImage(join(mesh.folder, 'box.tar'), { change }))
  const box = '--image box --memory 64MiB --disk-size 32MiB'
  await godwit(`run writer ${box} --folder shared:/shared`)
  await godwit(`run reader ${box} --folder shared:/shared:ro --nic none`)
})
test.after.always(() => mesh.close())

const isMarked = (name: string): boolean => (statSync(join(shared(), name)).mode & 0o26000) !== 0

test.serial(
  'a container leaves no setuid, setgid or capable program and no device in a folder',
  async (t) => {
    t.is(await godwit('vm exec writer -- /usr/bin/perl -e', MARK, '/shared'), 'refused')
    writeFileSync(join(mesh.folder, 'copied'), '', { mode: 0o6755 })
    await godwit('vm cp --archive', join(mesh.folder, 'copied'), 'writer:/shared/')
    t.like(statSync(join(shared(), 'copied')), { uid: 0, mode: 0o100755 })
    t.like(statSync(join(shared(), 'plain')), { uid: 0, mode: 0o101777 })
    t.deepEqual(readdirSync(shared()).filter(isMarked), [])
  },
)

test.serial('a container that cannot write to a folder keeps those modes for its own files', async (t) => {
  t.is(await godwit('vm exec reader -- /usr/bin/perl -e', MARK, '/tmp'), 'capable')
  // The name has the mode 04755 in decimal.
  t.is(await godwit('vm exec reader -- stat -c %a /tmp/chmod2541'), '4755')
})

test.serial(
  'a system container with a writable folder boots, and cannot copy a program there by an overlay',
  async (t) => {
    t.timeout(600_000)
    await godwit('image import system', `rootfs:${await systemRoot()}`)
    await godwit('run debian --image system --memory 256MiB --disk-size 256MiB --folder shared:/shared')
    const inDebian = (line: string) => godwit('vm exec debian -- sh -c', `${line}; true`)
    await until('systemd', async () => (await inDebian('systemctl is-system-running --wait')) !== '')
    t.is(await inDebian('systemctl is-system-running --wait; systemctl --failed --no-legend'), 'running')
    const copy = `mkdir -p /shared/upper /shared/work /run/lower
    mount -t overlay -o lowerdir=/usr/bin,upperdir=/shared/upper,workdir=/shared/work,userxattr o /run/lower; touch -c /run/lower/su`
    await inDebian(`${copy}; unshare -Urm sh -c '${copy}'`)
    t.deepEqual(readdirSync(join(shared(), 'upper')), [])
  },
)

test.serial("a container's own packets for 127.0.0.1 do not reach the host's loopback", async (t) => {
  const lan = '10.99.0.1'
  execFileSync('ip', ['address', 'add', lan, 'dev', 'lo'])
  await using server = createSocket('udp4').bind(PORT)
  const arrived: string[] = []
  server.on('message', (bytes) => arrived.push(String(bytes)))
  await godwit('vm exec writer -- /usr/bin/perl -e', SEND, lan)
  await until('the second datagram', () => arrived.includes(lan))
  t.deepEqual(arrived, [lan])
})

test.serial('a container reaches a listed port of the loopback at its gateway, and no other', async (t) => {
  const ports = [PORT, PORT + 1]
  const servers = ports.map((port) => createServer((socket) => socket.end('hello')).listen(port, '127.0.0.1'))
  t.teardown(() => servers.forEach((server) => server.close()))
  const reach = (port: number) =>
    godwit('vm exec writer -- sh -c', `nc -w 5 10.0.2.2 ${port} </dev/null; true`)
  t.is(await reach(PORT), '')
  await mesh.end(quay, 'SIGTERM')
  appendFileSync(quay.config, `loopbackPorts: [${PORT}]\n`)
  await mesh.up(quay)
  await godwit('vm restart writer --kill')
  t.deepEqual([await reach(PORT), await reach(PORT + 1)], ['hello', ''])
})

test.serial("no process that the peer has started holds a file of the peer's databases", (t) => {
  const childrenOf = (pid: string): string[] =>
    (textOf(`/proc/${pid}/task/${pid}/children`).match(/\d+/g) ?? []).flatMap((each) => [
      each,
      ...childrenOf(each),
    ])
  const databasesOf = (pid: string): string[] => {
    try {
      const paths = readdirSync(`/proc/${pid}/fd`).map((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`))
      return paths.filter((path) => /\/MANIFEST-\d+$/.test(path) && !path.includes('/journal/'))
    } catch {
      // The process has ended.
      return []
    }
  }
  const pid = String(quay.process?.pid)
  t.not(databasesOf(pid).length, 0)
  t.true(childrenOf(pid).length > 5)
  t.deepEqual(childrenOf(pid).flatMap(databasesOf), [])
})
