import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import test from 'ava'
import { runCli } from '../../../node/cli/program.ts'
import { WITHHELD } from '../../../node/vm/user-data/withheld-user-data.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { fakeIo, jobView, served, spec, type, vmView } from './support.ts'

const folder = mkdtempSync(join(tmpdir(), 'godwit-create-'))
test.after.always(() => rmSync(folder, { recursive: true, force: true }))

test('flags make a spec', async (t) => {
  const peer = await served()
  t.teardown(() => peer.end())
  const userData = join(folder, 'user-data')
  writeFileSync(userData, '#cloud-config\n')
  const disks = 'vm create web --image debian-12 --disk-size 10GiB --image data --memory 2GiB --cpus 4'
  const nics = '--nic user --nic bridge=br0,mac=52:54:00:00:00:01 --label disk=ssd --firmware uefi'
  const rest = `--user-data ${userData} --no-autostart --no-start`
  const said = await type(peer, `${disks} ${nics} ${rest}`.split(' '))
  t.is(said.exit, 0, said.stderr)
  t.is(said.stdout, `name:   web\nhost:   crane\nepoch:  1.1\nid:     ${vmView.id}\n`)
  t.deepEqual(peer.peer.asked, [
    { method: 'image.search', params: { name: 'debian-12' } },
    {
      method: 'vm.create',
      params: {
        start: false,
        dryRun: false,
        spec: {
          version: 1,
          name: 'web',
          cpus: 4,
          memoryMiB: 2_048,
          firmware: 'uefi',
          disks: [{ image: 'debian-12', sizeMiB: 10_240 }, { image: 'data' }],
          nics: [{ kind: 'user' }, { kind: 'bridge', bridge: 'br0', mac: '52:54:00:00:00:01' }],
          cloudInit: { userData: '#cloud-config\n' },
          autostart: false,
          dependsOn: [],
          labels: { disk: 'ssd' },
          policy: 'autonomous',
          failover: 'manual',
        },
      },
    },
  ])
})

test('flags make disks, discs, networks and forwards', async (t) => {
  const peer = await served()
  t.teardown(() => peer.end())
  const argv = 'vm create web --disk 20GiB --cdrom installer --boot cdrom --machine latest --forward 8022:22'
  const nic = 'bridge=br0,vlan=10,address=192.0.2.10/24,gateway=192.0.2.1,dns=192.0.2.2,dns=192.0.2.3'
  t.is((await type(peer, [...argv.split(' '), '--nic', nic, '--no-start'])).exit, 0)
  t.like(peer.peer.asked.at(-1), {
    params: {
      spec: {
        machine: 3,
        boot: 'cdrom',
        disks: [{ sizeMiB: 20_480 }, { image: 'installer', media: 'cdrom' }],
        nics: [
          {
            kind: 'bridge',
            bridge: 'br0',
            vlan: 10,
            address: '192.0.2.10/24',
            gateway: '192.0.2.1',
            nameServers: ['192.0.2.2', '192.0.2.3'],
          },
          { kind: 'user', forwards: ['8022:22'] },
        ],
      },
    },
  })
  for (const bad of ['wifi=0', 'bridge', 'bridge=br0,vlan', 'user,speed=1'])
    t.is((await type(peer, ['vm', 'create', 'web', '--image', 'a', '--nic', bad])).exit, 2)
})

test('what vm show prints makes the VM again, with the user data that it withholds', async (t) => {
  const peer = await served()
  t.teardown(() => peer.end())
  const file = join(folder, 'again')
  writeFileSync(file, '#cloud-config\n')
  const cloudInit = { userData: WITHHELD }
  const shown = JSON.stringify({
    schema: 1,
    kind: 'vm-detail',
    item: { vm: vmView, spec: { ...spec, cloudInit } },
  })
  const argv = ['vm', 'create', 'copy', '-f', '-', '--user-data', file, '--no-start']
  t.is((await type(peer, argv, fakeIo({ stdin: shown }))).exit, 0)
  t.like(peer.peer.asked.at(-1), {
    params: { spec: { name: 'copy', machine: 1, cloudInit: { userData: '#cloud-config\n' } } },
  })
})

test('user data is what its file says, or refused', async (t) => {
  const peer = await served()
  t.teardown(() => peer.end())
  const file = join(folder, 'data')
  const create = (bytes: Uint8Array): ReturnType<typeof type> => {
    writeFileSync(file, bytes)
    return type(peer, ['vm', 'create', 'web', '--image', 'a', '--no-start', '--user-data', file])
  }
  const text = '#cloud-config\npassword: "pä#ß"\n'
  for (const bytes of [Buffer.from(text), gzipSync(text), Buffer.from(`\ufeff${text}`, 'utf16le')]) {
    t.is((await create(bytes)).exit, 0)
    t.like(peer.peer.asked.at(-1), { params: { spec: { cloudInit: { userData: text } } } })
  }
  const refused: [bytes: Uint8Array, said: string][] = [
    [Buffer.from(text, 'latin1'), `${file}:2:13: not UTF-8 text: save the file as UTF-8`],
    [gzipSync(Buffer.alloc(1 << 20)), `${file}: damaged gzip, or more than 32768 bytes once unpacked`],
    [Buffer.alloc((1 << 20) + 1), `${file}: longer than 1048576 bytes`],
  ]
  for (const [bytes, said] of refused) t.like(await create(bytes), { exit: 2, stderr: `godwit: ${said}\n` })
})

test('a file makes a spec, and its mistakes have a position', async (t) => {
  const peer = await served()
  t.teardown(() => peer.end())
  const file = join(folder, 'web.yaml')
  writeFileSync(file, 'name: web\nmemory: 1GiB\ndisks:\n  - image: debian-12\n')
  const said = await type(peer, ['vm', 'create', '-f', file, '--dry-run'])
  t.is(said.exit, 0)
  t.like(peer.peer.asked[0], { params: { dryRun: true, spec: { name: 'web', memoryMiB: 1_024 } } })
  t.regex(
    said.stderr,
    /^warning: web has no NIC.*\nwarning: web gets no password.*\nweb would be placed on crane\n$/,
  )
  const piped = fakeIo({ stdin: 'name: web\ndisks: [{image: debian-12}]\n' })
  t.is((await type(peer, ['vm', 'create', '-f', '-', '--detach'], piped)).exit, 0)

  const bad = join(folder, 'bad.yaml')
  writeFileSync(bad, 'name: web\ncpus: many\ndisks: []\n')
  const rows: [argv: string[], said: RegExp][] = [
    [['-f', bad], /bad\.yaml:2:1: cpus: must be a number/],
    [['-f', file, '--memory', '1GiB'], /--file takes the whole spec: write memory into/],
    [['db', '-f', file], /web\.yaml is the spec of web, not of db/],
  ]
  for (const [argv, wanted] of rows) {
    const refused = await type(peer, ['vm', 'create', ...argv])
    t.is(refused.exit, 2)
    t.regex(refused.stderr, wanted)
  }
  t.is((await type(peer, ['vm', 'create', '-f', join(folder, 'none.yaml')])).exit, 1)
})

test('what is no file is refused within seconds', async (t) => {
  const peer = await served()
  t.teardown(() => peer.end())
  const pipe = join(folder, 'pipe')
  execFileSync('mkfifo', [pipe])
  const rows: [file: string, said: string][] = [
    ['/dev/zero', '/dev/zero: longer than 1048576 bytes'],
    [folder, `${folder} is a folder, not a file`],
    [pipe, `${pipe} is a pipe to which nothing is written`],
  ]
  for (const [file, said] of rows)
    t.like(await type(peer, ['vm', 'create', '-f', file]), { exit: 2, stderr: `godwit: ${said}\n` })
})

test('vm create waits until the VM runs, and fails if the VM fails', async (t) => {
  const argv = ['vm', 'create', 'web', '--disk', '1GiB', '--nic', 'user']
  const states = ['fetching', 'fetching', 'starting', 'running']
  const peer = await served({
    'vm.show': (_: unknown, call: number) =>
      ok({ vm: { ...vmView, state: states[call - 1] ?? 'running', why: '' }, spec }),
  })
  const said = await type(peer, argv)
  t.is(said.exit, 0)
  t.is(said.stderr, 'web is starting on crane\n')
  await peer.end()

  const failing = await served({ 'vm.show': { vm: { ...vmView, state: 'failed', why: 'no room' }, spec } })
  const failed = await type(failing, argv)
  t.is(failed.exit, 1)
  t.is(failed.stderr, 'godwit: crane: web: no room\n  try: godwit vm logs web\n')
  await failing.end()

  const slow = await served({ 'vm.show': { vm: { ...vmView, state: 'fetching', why: 'a slow link' }, spec } })
  const late = await type(slow, [...argv, '--timeout', '6s'])
  t.is(late.exit, 5)
  t.regex(late.stderr, /crane\nweb does not run yet: a slow link\nweb was created and is still starting/)
  await slow.end()
})

test('vm create downloads an image that only another site has, and reports the cost first', async (t) => {
  const missing = { code: 'NOT_FOUND', what: 'image', name: 'hill/debian-12' } as const
  const create = async (io: ReturnType<typeof fakeIo>, ...flags: string[]) => {
    const peer = await served({
      'vm.create': (_: unknown, call: number) =>
        call === 1 ? failed(missing) : ok({ id: vmView.id, name: 'web', host: 'crane', epoch: '1.1' }),
      'image.pull': { job: jobView.id },
      'job.show': { ...jobView, state: 'done' },
    })
    const argv = ['vm', 'create', 'web', '--image', 'hill/debian-12', '--no-start', ...flags]
    const said = await type(peer, argv, io)
    await peer.end()
    return { ...said, asked: peer.peer.asked }
  }
  const cost = /^image hill\/debian-12 is at site harbour: downloading it sends 20 MiB/
  const script = await create(fakeIo())
  t.is(script.exit, 0, script.stderr)
  t.regex(script.stderr, cost)
  t.like(script.asked.at(-1), { params: { spec: { disks: [{ image: 'debian-12' }] } } })
  const terminal = { stdinTty: true, stderrTty: true }
  const refused = await create(fakeIo({ ...terminal, stdin: 'n' }))
  t.is(refused.exit, 1)
  t.regex(refused.stderr, /Download it\? \[y\/N\]/)
  t.false(refused.asked.some(({ method }) => method === 'image.pull'))
  for (const run of [create(fakeIo({ ...terminal, stdin: 'y' })), create(fakeIo(terminal), '--yes')]) {
    const { asked, exit, stderr } = await run
    t.is(exit, 0, stderr)
    t.regex(stderr, cost)
    t.true(asked.some(({ method }) => method === 'image.pull'))
  }
})

test('config show --origin shows the origin of each value', async (t) => {
  const config = join(folder, 'config.yaml')
  writeFileSync(config, 'driver: tcg\n')
  const io = fakeIo({ env: { HOME: folder, GODWIT_NAME: 'crane' } })
  const argv = ['config', 'show', '--origin', '--config', config, '--http', 'off', '-o', 'json']
  t.is(await runCli(argv, io), 0)
  const { items } = JSON.parse(io.stdout) as { items: { key: string; value: unknown; origin: string }[] }
  const said = new Map(items.map(({ key, ...rest }) => [key, rest]))
  t.deepEqual(said.get('driver'), { value: 'tcg', origin: `file ${config}` })
  t.deepEqual(said.get('name'), { value: 'crane', origin: 'env GODWIT_NAME' })
  t.deepEqual(said.get('http.listen'), { value: 'off', origin: 'flag --http' })
  t.deepEqual(said.get('mdns'), { value: true, origin: 'default' })
  const off = fakeIo()
  t.is(await runCli(['config', 'show', '--config', config, '--no-mdns', '-o', 'csv,noheader'], off), 0)
  t.regex(off.stdout, /^mdns,false,/m)
  const good = fakeIo()
  t.is(await runCli(['config', 'validate', config], good), 0)
  t.is(good.stderr, `${config}: ok\n`)
})

test('each value of --nic and --label is kept or refused', async (t) => {
  const peer = await served()
  t.teardown(() => peer.end())
  const create = (flags: string): ReturnType<typeof type> =>
    type(peer, `vm create web --image a --no-start ${flags}`.split(' '))
  const four = 'address=192.0.2.10/24,gateway=192.0.2.1'
  const six = 'address=2001:db8::a/64,gateway=2001:db8::1'
  const both = {
    address: '192.0.2.10/24',
    gateway: '192.0.2.1',
    address6: '2001:db8::a/64',
    gateway6: '2001:db8::1',
  }
  const kept = {
    [`${four},${six}`]: both,
    [`${six},${four}`]: both,
    [six]: { address: both.address6, gateway: both.gateway6 },
  }
  for (const [keys, card] of Object.entries(kept)) {
    t.is((await create(`--nic bridge=br0,${keys}`)).exit, 0)
    const { params } = peer.peer.asked.at(-1) as { params: { spec: { nics: unknown } } }
    t.deepEqual(params.spec.nics, [{ kind: 'bridge', bridge: 'br0', ...card }])
  }
  const refused: [flags: string, why: RegExp][] = [
    [`--nic bridge=br0,${four},address=192.0.2.11/24`, /one IPv4 address, and these are two/],
    [`--nic bridge=br0,${six},gateway=2001:db8::2`, /one IPv6 gateway/],
    ['--nic bridge=br0,address=192.0.2.10/24,gateway=2001:db8::1', /IPv6 gateway needs an IPv6 address/],
    ['--nic bridge=br0,address=192.0.2.10', /with its prefix/],
    ['--nic bridge=br0,vlan=1,vlan=2', /one VLAN/],
    ['--nic bridge=br0,vlan=1=2', /a VLAN is a number/],
    ['--nic user,mac=52:54:00:00:00:01,mac=52:54:00:00:00:02', /one MAC address/],
    ['--nic bridge=br0,bridge=br1', /write user, lan, bridge=NAME or/],
    ['--label disk=ssd --label disk=hdd', /disk is given twice/],
  ]
  for (const [flags, why] of refused) {
    const said = await create(flags)
    t.is(said.exit, 2, flags)
    t.regex(said.stderr, why)
  }
})

test('--raw-user-data takes a text that no known program reads', async (t) => {
  const peer = await served()
  t.teardown(() => peer.end())
  const file = join(folder, 'settings.toml')
  writeFileSync(file, '[settings]\r\n')
  const argv = ['vm', 'create', 'web', '--image', 'a', '--no-start']
  t.is((await type(peer, [...argv, '--user-data', file])).exit, 2)
  t.is((await type(peer, [...argv, '--raw-user-data', file])).exit, 0)
  t.like(peer.peer.asked.at(-1), { params: { spec: { cloudInit: { userData: '[settings]\r\n' } } } })
})
