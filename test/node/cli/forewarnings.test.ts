/** Commands say where a port is, what a drain would interrupt, and what is wrong with a typed path. */
import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { fakeIo, peerView, refusing, type Replies, served, spec, type, vmView } from './support.ts'

async function run(line: string, replies: Replies = {}, stdoutTty = false) {
  const peer = await served(replies)
  const result = await type(peer, line.split(' '), fakeIo({ stdoutTty }))
  await peer.end()
  return result
}

test('a terminal gets the address of a forwarded port', async (t) => {
  const forwards = [{ address: '192.0.2.7', port: 8080, guestPort: 80, protocol: 'tcp' }]
  const replies = { 'vm.addresses': { addresses: [], forwards, ssh: '' } }
  const line = 'vm create web --disk 1GiB -p 8080:80'
  t.regex((await run(line, replies, true)).stderr, /port 80\/tcp of web is at 192.0.2.7:8080/)
  t.notRegex((await run(line, replies)).stderr, /8080/)
  t.is((await run(line, { 'vm.addresses': refusing({ code: 'UNSUPPORTED', what: 'this' }) }, true)).exit, 0)
})

test('the dry run of a drain warns of a power-off and of a new address', async (t) => {
  const { exit, stderr } = await run('peer drain crane --move-vms --dry-run', {
    'vm.list': [{ ...vmView, hostId: peerView.id }],
    'vm.show': { vm: vmView, spec: { ...spec, nics: [{ kind: 'user', forwards: ['8080:80'] }] } },
    'vm.forecast': { host: 'heron', whyCold: 'it is a container' },
  })
  t.regex(stderr, /would be powered off for its move to heron: it is a container/)
  t.regex(stderr, /8080\/tcp of \w+ would change its address to that of heron/)
  t.is(exit, 0)
})

test('a dry run refuses an incomplete ISO file', async (t) => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'godwit-iso-'))
  const file = join(folder.path, 'cut.iso')
  const iso = Buffer.alloc(40 * 2048)
  iso.write('\x01CD001', 16 * 2048)
  iso.writeUInt32LE(40, 16 * 2048 + 80)
  iso.writeUInt16LE(2048, 16 * 2048 + 128)
  const line = `vm create web --disk 1GiB --cdrom ${file} --dry-run`
  await writeFile(file, iso)
  t.is((await run(line)).exit, 0)
  await writeFile(file, iso.subarray(0, 50_000))
  t.regex((await run(line)).stderr, /it has 50000 of 81920 bytes/)
})

test('a new schedule says when its first backup starts', async (t) => {
  t.regex((await run('vm backup web --to /nas --every 1d --at 02:30')).stderr, /the first backup starts now/)
})
