/** The commands for ways in, rules and checks, typed at simulated peers. test/drills/networks/network-access.test.ts sends real packets. */
import { createPrivateKey, createPublicKey } from 'node:crypto'
import test, { type ExecutionContext } from 'ava'
import { diagnose, type Findings } from '../../../../node/features/networks/diagnosis.ts'
import { whyStaysAwake, whyWanted } from '../../../../node/features/placement/site-needs.ts'
import type { NetworkChange, NetworkDetail } from '../../../../node/rpc/operations/network-access.ts'
import type { ProblemView } from '../../../../node/rpc/views.ts'
import { networkNamed } from '../../../../node/state/networks.ts'
import { failed, must, ok } from '../../../../protocols/outcome.ts'
import { simulated } from '../../../pairs/simulated.ts'
import type { Stage } from '../../../pairs/stage.ts'
import { Mesh } from '../../mesh.ts'
import { RoutedMesh } from './routing/support.ts'

/** Types a line at a host without VMs, and checks its exit status and what it prints. */
const typist =
  (t: ExecutionContext, stage: Stage) =>
  async (line: string, exit = 0, text = /^/, peer = 'hill-1'): Promise<string> => {
    const { code, err, out } = await stage.type({ peer }, line.split(' '))
    t.is(code, exit, `${line}\n${out}${err}`)
    t.regex(out + err, text, line)
    return out
  }

test('ports, routes, laptops, rules and checks, from the command line', (t) =>
  simulated(async (stage) => {
    const type = typist(t, stage)
    const show = async (): Promise<NetworkDetail> =>
      (JSON.parse(await type('network show shop --json')) as { item: NetworkDetail }).item
    for (const vm of [
      'web --nic shop --tag web --service www',
      'db --nic shop --tag db --service www',
      'plain --forward 2222:22 --host harbour-1',
    ])
      await type(`vm create ${vm} --image guest --memory 64MiB`, 0, /^/, 'harbour-1')
    const before = await show()
    await type('network publish shop web:80 --dry-run')
    t.notRegex(await type('network join shop --dry-run --json'), /PrivateKey/)
    t.like(await show(), { entries: [], freeHere: before.freeHere })

    await type('network publish shop web:80', 0, /applied by: .*hill-1/)
    await type('network publish shop www:80', 4, /80\/tcp of hill-1 is in use by network shop/)
    await type('network publish shop www:80/udp')
    await type('network publish shop web:2222 --host harbour-1', 4, /in use by a program/)
    await type('network publish shop plain:80', 8)
    await type('network publish shop web', 2)
    await type('network publish shop web:65536', 2)
    await type('network show shop', 0, /godwit network route shop/)
    await type('network route shop', 0, /ip route add 10.177.0.0\/16 via/)
    const file = await type(
      'network join shop anna --host hill-1 --endpoint 2001:db8::1',
      0,
      /Endpoint = \[2001:db8::1\]:51820/,
    )
    const key = createPrivateKey({
      format: 'jwk',
      key: { kty: 'OKP', crv: 'X25519', x: '', d: /PrivateKey = (.*)/.exec(file)?.[1] ?? '' },
    })
    t.is(
      (await show()).laptops[0]?.publicKey,
      createPublicKey(key).export({ format: 'der', type: 'spki' }).subarray(-32).toString('base64'),
    )
    await type('network join shop anna', 4, /exists already/)
    await type('network publish shop web:51820/udp', 4)

    await type('network rule default shop deny')
    await type('network check web db:5432', 3, /default of shop is deny/)
    await type('network rule add shop allow --from web --to db --port 5000-5999')
    await type('network check web db.harbour.internal:5432', 0, /rule 1 +allow 5000-5999\/tcp from web to db/)
    await type('network check anna db:5432', 3)
    await type('network rule add shop deny --icmp-type echo-request --at 1')
    await type('network rule add shop deny --icmp-type 8', 0, /rule 1/)
    await type('network check web www', 3, /fails at rule 1/)
    for (const flags of [
      '--port 9-1',
      '--port 1 --icmp-type 8',
      '--from internet',
      '--to a;b',
      '--icmp-type toString',
    ])
      await type(`network rule add shop allow ${flags}`, 2)
    await type('network rule remove shop 3', 8)
    await type('network rule remove shop 1')
    await type('network rule list shop -o csv,noheader', 0, /^1,allow,web,db,5000-5999\/tcp\s+$/)
    await type('network check web plain', 4, /web is on shop, plain is on no network/)
    await type('network check web 192.0.2.1:80', 2, /not in network shop/)
    await type('network check web 10.177.9.9', 4, /no VM or laptop/)
    await type('network check web nobody', 8)

    t.is((await show()).ports[1]?.addresses.length, 2)
    await type('vm stop harbour/db')
    await type('network check web db', 4, /does not run/)
    await type('vm rename web front')
    await stage.linger()
    const addresses = before.vms.flatMap(({ address, name }) => (name === 'web' ? address : []))
    t.deepEqual(
      (await show()).ports.map((each) => [each.target, each.addresses]),
      [
        ['front', addresses],
        ['www', addresses],
      ],
    )

    for (const line of [
      'unpublish shop 80',
      'unpublish shop 80/udp',
      'route shop --remove',
      'leave shop anna --yes',
    ]) {
      await type(`network ${line}`)
      await type(`network ${line}`, 8)
    }
    const { entries, freeHere } = await show()
    t.deepEqual([entries, freeHere], [[], before.freeHere])
    await type('events --limit 500', 0, /network shop was changed: remove the key of anna/)
  }))

test('a port is published at several entry hosts with one command, and closed at some or all', (t) =>
  simulated(async (stage) => {
    const type = typist(t, stage)
    const hosts = async (): Promise<string[]> =>
      (JSON.parse(await type('network show shop --json')) as { item: NetworkDetail }).item.ports
        .map(({ host }) => host)
        .sort()
    for (const vm of ['web --nic shop', 'plain --forward 2222:22 --host harbour-1'])
      await type(`vm create ${vm} --image guest --memory 64MiB`, 0, /^/, 'harbour-1')
    const both = '--host hill-1 --host harbour-1'
    await type(`network publish shop web:80 ${both} --dry-run`, 0, /hill-1:80.*harbour-1:80/)
    await type(`network publish shop web:2222 ${both}`, 4, /2222\/tcp of harbour-1 is in use/)
    await type('network publish shop web:80 --host hill-1 --host nobody', 8)
    t.deepEqual(await hosts(), [])

    t.like(JSON.parse(await type(`network publish shop web:80 ${both} --host hill-1 --json`)), {
      item: { change: 'publish web:80 at hill-1:80/tcp; publish web:80 at harbour-1:80/tcp', failed: [] },
    })
    t.deepEqual(await hosts(), ['harbour-1', 'hill-1'])
    await type('network unpublish shop 80', 2, /harbour-1 and hill-1 have that way in/)
    await type('network unpublish shop 80 --host hill-1')
    await type(`network unpublish shop 80 ${both}`, 8)
    t.deepEqual(await hosts(), ['harbour-1'])
    // The two names pass the dry runs, and turn out to be one host only when the second change is refused.
    await type(
      'network publish shop web:80 --host hill-1 --host hill/hill-1',
      4,
      /recorded: publish web:80 at hill-1/,
    )
    await type(`network unpublish shop 80 ${both}`, 0, /applied by: .*harbour-1.*hill-1/)
    t.deepEqual(await hosts(), [])
  }))

test('`status` names the entry host that still works, until the lost one is removed', (t) => {
  const mesh = new RoutedMesh([1, 1, 1, 1, 1])
  mesh.add('aa-1', 'web')
  const publish = (port: number, host: string): unknown =>
    must(
      mesh.typed('aa-1', 'network.publish', {
        name: 'shop',
        target: 'web',
        targetPort: 80,
        protocol: 'tcp',
        port,
        host,
      }),
    )
  const problems = (): ProblemView[] =>
    must(mesh.typed<ProblemView[]>('aa-1', 'problems', {})).filter(({ kind }) =>
      /ingress|entry-host/.test(kind),
    )
  publish(80, 'bb-1')
  publish(80, 'cc-1')
  publish(81, 'bb-1')
  t.deepEqual(problems(), [])
  mesh.host('bb-1').cutPower()
  mesh.run(40_000)
  t.like(problems(), [
    {
      level: 'watch',
      title: 'An entry host does not answer for port 80/tcp of network shop',
      text: 'Clients can still use port 80/tcp of network shop at cc/cc-1. Connections to bb/bb-1 may fail.',
    },
  ])
  mesh.host('cc-1').cutPower()
  mesh.run(40_000)
  t.deepEqual(
    problems().map(({ kind, level }) => [kind, level]),
    [['lost-ingress', 'act']],
  )
  mesh.host('cc-1').start()
  mesh.run(40_000)
  must(mesh.typed('aa-1', 'peer.remove', { name: 'bb/bb-1', force: true }))
  mesh.run(5_000)
  t.deepEqual(problems(), [])
  t.like(mesh.plan('cc-1')?.entry?.ports, [{ port: 80 }])
})

test('an entry host stays awake, is named while it is down, and loses its ways with its removal', (t) => {
  const mesh = new Mesh([1, 5])
  const host = mesh.host('bb-5')
  const shop = { name: 'shop', dryRun: false }
  mesh.value('aa-1', 'network.create', { ...shop, subnet: '10.77.0.0/16', default: 'allow' })
  t.is(whyStaysAwake(mesh.context('bb-1'))(host.terms.id), undefined)
  // Both issue an address for the host.
  const races = ['aa-1', 'bb-1'].map((at) => mesh.ask(at, 'network.route', { ...shop, host: 'bb-5' }))
  mesh.until('both routes', () => races.every(([answer]) => answer?.ok))
  t.like(host.routers.plans, [{ entry: { routesLan: true } }])
  t.is(whyStaysAwake(mesh.context('bb-1'))(host.terms.id), 'it is a way into network shop')
  t.truthy(whyWanted(mesh.context('bb-1'), host.terms.id))

  host.kill()
  t.like(mesh.value<NetworkChange>('bb-1', 'network.rule.default', { ...shop, action: 'deny' }), {
    unreachable: ['bb-5'],
  })
  mesh.run(30_000)
  mesh.value('aa-1', 'peer.remove', { name: 'bb/bb-5', force: true })
  mesh.run(5_000)
  const { state } = mesh.context('aa-1').agreement.mesh
  const { entries, id = '', returned = {} } = networkNamed(state, 'shop') ?? {}
  // The address that has lost the race is free, and the other one waits for the host's heir.
  t.deepEqual([entries, Object.keys(returned).length], [{}, 1])
  const parked = state.estates?.[host.terms.id]?.parked?.[id]
  t.true(parked !== undefined && !(parked.address in returned))
})

test('a host confirms a change although the leader of the mesh has just changed', (t) => {
  const mesh = new Mesh()
  mesh.value('aa-1', 'network.create', { name: 'shop', subnet: '10.77.0.0/16', default: 'allow' })
  mesh.value('aa-1', 'network.route', { name: 'shop', host: 'bb-2' })
  const { rpc } = mesh.context('bb-2')
  const callLocal = rpc.callLocal.bind(rpc)
  let refusals = 2
  rpc.callLocal = (method, params, done) =>
    method === 'raft.read' && refusals-- > 0
      ? done(failed({ code: 'NOT_LEADER', group: 'mesh', leader: 'aa-2' }))
      : callLocal(method, params, done)
  t.like(mesh.value<NetworkChange>('aa-1', 'network.rule.default', { name: 'shop', action: 'deny' }), {
    applied: ['bb-2'],
  })
  t.true(refusals < 0)
})

test('a check names the first hop that drops', (t) => {
  const [open, closed, silent] = (['open', 'closed', 'silent'] as const).map((state) => ({ state, rttMs: 1 }))
  const near = { guest: open, path: 'direct', rttMs: 40, mtu: 1_300 } as const
  const far = { action: 'allow', hasRouteBack: true, ping: open, port: open } as const
  const base: Findings = {
    network: 'shop',
    protocol: 'tcp',
    port: 80,
    nameOf: String,
    atSource: ok(near),
    atTarget: ok(far),
    source: { name: 'web', address: '10.77.0.2', host: 'quay' },
    target: { name: 'db', address: '10.77.0.3', host: 'mast' },
  }
  t.like(diagnose(base), { droppedBy: null, rttMs: 42, mtu: 1_300 })
  const rows: [string | null, Partial<Findings>][] = [
    ['tunnel', { atSource: ok({ path: 'down' }) }],
    ['tunnel', { atSource: ok({ ...near, mtu: 1_200 }) }],
    [
      'host',
      {
        atSource: ok({ path: 'down' }),
        atTarget: failed({ code: 'PEER_UNREACHABLE', peer: 'mast', afterMs: 0 }),
      },
    ],
    ['router', { atSource: failed({ code: 'TOOL_MISSING', tool: 'nft', package: 'nftables' }) }],
    ['router', { atSource: ok({}) }],
    ['router', { atTarget: ok({ ...far, hasRouteBack: false }) }],
    ['closed', { atTarget: ok({ ...far, port: closed }) }],
    ['silent', { atTarget: ok({ ...far, port: silent }) }],
    [null, { protocol: 'udp', atTarget: ok({ ...far, port: silent }) }],
    ['silent', { protocol: 'udp', atTarget: ok({ ...far, port: silent, ping: silent }) }],
  ]
  for (const [drop, changes] of rows)
    t.is<string | null, string | null>(
      diagnose({ ...base, ...changes }).droppedBy,
      drop,
      JSON.stringify(changes),
    )
})
