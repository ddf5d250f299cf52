/** The fleet of hosts, with whole simulated peers and the real updater. */
import test from 'ava'
import { createKey } from '../../node/cli/credentials/signing-key.ts'
import type { SimHost } from '../../simulator/host.ts'
import { longSerial } from '../tier.ts'
import { DEFECTS, HostFleet, idOf, upgradesOf } from './host-fleet.ts'

const guestsOf = (hosts: readonly SimHost[]): object[] =>
  hosts.flatMap(({ hypervisor }) => [...hypervisor.host.guests.values()])

async function createVm(fleet: HostFleet, site: string): Promise<void> {
  await fleet.terminals.type(fleet.cluster.host(`${site}-1`), ['image', 'import', 'base', '/base'])
  await fleet.type(`vm create till --host ${site}-1 --image base --memory 64`)
}

test('a release and a configuration reach all hosts in waves, one host of a site at a time, and no guest stops', async (t) => {
  const fleet = new HostFleet({ cove: 1, hill: 2 })
  await fleet.play(async () => {
    await createVm(fleet, 'hill')
    const guests = guestsOf(fleet.hosts)
    fleet.check = () => {
      const switching = fleet.hosts.filter((host) =>
        /switching|checking/.test(upgradesOf(host).record.trial?.phase ?? ''),
      )
      if (switching.length > 1) t.fail('two hosts switch together')
      const isStable =
        fleet.cluster.host('office-1').node?.context.agreement.mesh.state.fleets?.['hosts']?.revisions[0]?.end
      if (!isStable && fleet.hosts.some((host) => upgradesOf(host).installed.proven !== ''))
        t.fail('kept too early')
    }
    await fleet.apply(
      { release: 'v2', config: { labels: { shop: '${site.name}' } } },
      {},
      '--sign-with key --wait',
    )
    await fleet.untilAllHave('v2')
    t.is(guestsOf(fleet.hosts)[0], guests[0])
    t.deepEqual(JSON.parse(upgradesOf(fleet.cluster.host('hill-2')).installed.config), {
      labels: { shop: 'hill' },
    })
    t.like(await fleet.status(), { state: 'stable', updated: 2 })
    t.regex(await fleet.type('status'), /All is well/)
  })
})

test('a file for hosts is refused without a key, with a key that only a host may set, and beside another', async (t) => {
  const fleet = new HostFleet({ cove: 1 })
  await fleet.play(async () => {
    const refusal = (host: object, more = {}): Promise<string> =>
      fleet.apply(host, more, '--sign-with key', 2)
    t.regex(await fleet.apply({ release: 'v2' }, {}, '', 2), /--sign-with/)
    for (const config of [{ signers: [] }, { upgrade: { osCommand: ['sh'] } }, { 'alerts.command': ['sh'] }])
      t.regex(await refusal({ config }), /only a host's own configuration/)
    t.regex(
      await refusal({ config: { log: { levl: 'warn' } } }),
      /host\.config\.log\.levl.*did you mean level/,
    )
    t.regex(
      await refusal({ config: { alerts: { mailServer: 'smtp://ops:sesame@mail.example.org' } } }),
      /host\.config\.alerts\.mailServer.*could read this secret/,
    )
    t.regex(await refusal({ release: 'v9' }), /no site has the image v9/)
    t.regex(await refusal({}, { vm: { memory: 64 } }), /either vm or host/)
    await fleet.apply({ release: 'v2' })
    t.regex(
      await fleet.apply({ release: 'v2' }, { fleet: 'more' }, '--sign-with key', 4),
      /one fleet of hosts/,
    )
    t.regex(await fleet.type('fleet delete hosts --yes', 4), /middle of an upgrade/)
  })
})

test('a release that ends the peer does not become stable, although the office restarts meanwhile', async (t) => {
  const fleet = new HostFleet({ cove: 1 })
  await fleet.play(async () => {
    await fleet.type('site limit --all --yes')
    await fleet.apply({ release: 'exits' }, { update: { deadline: '2m' } })
    await fleet.until(
      'the trial',
      () => upgradesOf(fleet.cluster.host('cove-1')).record.trial?.phase === 'checking',
    )
    await fleet.until('the silence', async () => (await fleet.type('status')).includes('is cut off'))
    t.regex(await fleet.type('status'), /began during an update of fleet hosts/)
    const office = fleet.cluster.host('office-1')
    office.cutPower()
    office.start()
    await fleet.until('the office', () => office.node?.ready())
    await fleet.until('the end', async () => /failed|stable/.test((await fleet.status()).state))
    t.like(await fleet.status(), { state: 'failed' })
  })
})

for (const defect of DEFECTS)
  (defect === 'exits' ? test : longSerial)(
    `a release is taken back in its first wave if the peer: ${defect}`,
    async (t) => {
      const fleet = new HostFleet({ cove: 1, hill: 1 })
      await fleet.play(async () => {
        await fleet.apply({ release: defect })
        await fleet.until('it has failed', async () => (await fleet.status()).state === 'failed')
        t.regex((await fleet.status()).why, /failed at cove: cove-1: /)
        t.is(upgradesOf(fleet.cluster.host('hill-1')).installed.staged, '')
        await fleet.untilAllHave('')
        t.regex(await fleet.type('status'), /rollout of hosts has stopped/)
        await fleet.apply({ release: 'v2' })
        await fleet.untilAllHave('v2')
      })
    },
  )

longSerial(
  'a peer that ends three times in its bake is taken back, also if each life is longer',
  async (t) => {
    const fleet = new HostFleet({ cove: 1 })
    await fleet.play(async () => {
      const cove = fleet.cluster.host('cove-1')
      await fleet.apply({ release: 'v2' }, { update: { bake: '10m' } })
      await fleet.until('it bakes', () => upgradesOf(cove).record.trial?.phase === 'baking')
      // It is slow to start, so its uptime is higher at each first answer than at the last one before.
      for (const startMs of [20_000, 28_000, 36_000]) {
        await fleet.terminals.sleep(4_000)
        cove.kill()
        cove.start()
        await fleet.terminals.sleep(200)
        cove.peer?.life.pause()
        await fleet.terminals.sleep(startMs)
        cove.peer?.life.resume()
      }
      await fleet.until('the end', async () => /failed|stable/.test((await fleet.status()).state))
      t.regex((await fleet.status()).why, /its peer has ended 3 times/)
    })
  },
)

longSerial('a release that dpkg cannot install is a problem until it can', async (t) => {
  const fleet = new HostFleet({ cove: 1 })
  await fleet.play(async () => {
    const upgrades = upgradesOf(fleet.cluster.host('cove-1'))
    upgrades.dpkgFault = 'No space left on device'
    await fleet.apply({ release: 'v2' })
    await fleet.until('the problem', async () => /dpkg cannot[^]*No space/.test(await fleet.type('status')))
    for (let looks = 0; looks < 20; looks++) {
      await fleet.terminals.sleep(7_000)
      t.like((await fleet.status()).sites[0], { state: 'blocked' })
    }
    upgrades.dpkgFault = undefined
    await fleet.untilAllHave('v2')
    await fleet.until('all is well', async () => (await fleet.type('status')).includes('All is well'))
  })
})

for (const offset of [0, 1])
  longSerial(`no host needs a visit after a kill or a power cut in each phase (${offset})`, async (t) => {
    const fleet = new HostFleet({ cove: 1, hill: 3 }, 1 + offset)
    await fleet.play(async () => {
      const interrupted = fleet.interruptEachPhase(offset)
      for (const release of DEFECTS) {
        await fleet.apply({ release }, { update: { waves: ['100%'] } })
        await fleet.until(`${release} has failed`, async () => (await fleet.status()).state === 'failed')
        await fleet.untilAllHave('')
      }
      await fleet.apply({ release: 'v2' })
      await fleet.untilAllHave('v2')
      await fleet.until('no host is drained', async () => !(await fleet.type('peer list')).includes('drain'))
      t.is(interrupted.size, 7, [...interrupted].join())
    })
  })

longSerial(
  'a withdrawn release is left by hosts that had passed, and a rollback reaches an earlier one',
  async (t) => {
    const fleet = new HostFleet({ cove: 2, hill: 1 })
    await fleet.play(async () => {
      await fleet.apply({ release: 'v2' })
      await fleet.untilAllHave('v2')
      await fleet.apply({ release: 'v3' }, { update: { bake: '1h' } })
      await fleet.until('cove bakes', async () => (await fleet.status()).sites[0]?.state === 'baking')
      // The same release under another number has to finish its bake.
      await fleet.apply({ release: 'v3' }, { update: { bake: '2h' } })
      await fleet.terminals.sleep(300_000)
      t.like((await fleet.status()).sites[0], { state: 'baking', target: 3 })
      await fleet.type('fleet rollback hosts --yes')
      await fleet.untilAllHave('v2', fleet.hosts, 300_000)
      await fleet.apply({ release: 'v3' })
      await fleet.untilAllHave('v3')
      t.regex(await fleet.type('fleet rollback hosts --yes', 2), /--sign-with/)
      await fleet.type('fleet rollback hosts --yes --sign-with key --wait')
      await fleet.untilAllHave('v2')
      // The hosts keep their release only once they have heard that it is stable.
      await fleet.terminals.sleep(30_000)
      await fleet.type('fleet delete hosts --yes')
    })
  },
)

longSerial("a host refuses another's key, and a revision that was signed before its own", async (t) => {
  const fleet = new HostFleet({ cove: 1 })
  await fleet.play(async () => {
    const why = async (): Promise<string> => {
      await fleet.until('it is blocked', async () => (await fleet.status()).sites[0]?.state === 'blocked')
      return (await fleet.status()).sites[0]?.why ?? ''
    }
    createKey({ cwd: fleet.cwd, env: {} }, 'other')
    await fleet.apply({ release: 'v2' }, {}, '--sign-with other')
    t.regex(await why(), /not in its upgrade.signers/)
    const upgrades = upgradesOf(fleet.cluster.host('cove-1'))
    upgrades.record = { ...upgrades.record, kept: { ...upgrades.record.kept, revision: 9, madeMs: 2 ** 47 } }
    await fleet.apply({ release: 'v3' })
    t.regex(await why(), /signed before revision 9/)
    t.is(upgrades.installed.staged, '')
  })
})

longSerial(
  'a site waits for its hours and its hold, catches up after a cut, and a cut is no failure',
  async (t) => {
    const fleet = new HostFleet({ cove: 1, hill: 1, isle: 1, quay: 1 })
    const { cluster, terminals, world } = fleet
    await fleet.play(async () => {
      await fleet.type('site limit --all --yes')
      cluster.network.cutSite('isle')
      await terminals.sleep(60_000)
      const at = (minutes: number): string =>
        new Date(world.clock().wallMs() + minutes * 60_000).toISOString().slice(11, 16)
      await fleet.apply({ release: 'v2' }, { update: { window: `${at(10)}-${at(200)}` } })
      await fleet.type('fleet hold hosts --site quay')
      await terminals.sleep(480_000)
      t.like((await fleet.status()).sites[0], { state: 'waiting' })
      const cove = upgradesOf(cluster.host('cove-1'))
      await fleet.until('cove bakes', () => cove.record.trial?.phase === 'baking')
      cluster.network.cutSite('cove')
      await terminals.sleep(600_000)
      cluster.network.heal('cove')
      await fleet.untilAllHave('v2', fleet.hosts.slice(0, 2))
      cluster.network.heal('isle')
      await fleet.untilAllHave('v2', fleet.hosts.slice(0, 3))
      t.is(upgradesOf(cluster.host('quay-1')).installed.current, '')
      await fleet.type('fleet resume hosts --site quay')
      await fleet.untilAllHave('v2')
    })
  },
)

longSerial('the only voter of the mesh goes back when it loses the network', async (t) => {
  const fleet = new HostFleet({ cove: 1 })
  await fleet.play(async () => {
    await fleet.type('site limit --all --yes')
    await fleet.terminals.sleep(60_000)
    await fleet.apply({ release: 'offline' }, { sites: ['office'] })
    const office = fleet.cluster.host('office-1')
    await fleet.until(
      'it has failed',
      () => office.node?.context.agreement.mesh.state.fleets?.['hosts']?.revisions[0]?.end,
    )
    t.like(await fleet.status(), { state: 'failed' })
    t.not(upgradesOf(office).installed.current, idOf('offline'))
  })
})

longSerial(
  'guests move away for the reboot into a new system and come back; a kernel that panics is taken back',
  async (t) => {
    const fleet = new HostFleet({ hill: 2 })
    await fleet.play(async () => {
      await createVm(fleet, 'hill')
      const [first] = fleet.hosts as [SimHost]
      const visited = new Set<string>()
      fleet.check = () => {
        const hosts = fleet.hosts.filter((host) => guestsOf([host]).length > 0)
        if (hosts.length === 0) t.fail('the guest is off')
        for (const { terms } of hosts) visited.add(terms.name)
      }
      await fleet.apply({ os: '2027-01' }, {}, '--sign-with key --wait')
      t.deepEqual(
        fleet.hosts.map((host) => upgradesOf(host).kernel.running),
        ['2027-01', '2027-01'],
      )
      t.is(visited.size, 2)
      t.is(guestsOf([first]).length, 1)
      await fleet.until('it is kept', () =>
        fleet.hosts.every((host) => upgradesOf(host).record.kept.os !== ''),
      )
      t.regex(
        await fleet.apply({ os: 'panics' }, {}, '--sign-with key --wait', 1),
        /kernel panics has not booted/,
      )
      t.deepEqual(
        fleet.hosts.map((host) => upgradesOf(host).kernel.usual),
        ['2027-01', '2027-01'],
      )
    })
  },
)

longSerial(
  'a withdrawn release is watched until its host can go back, and its fleet stays until then',
  async (t) => {
    const fleet = new HostFleet({ cove: 1 })
    await fleet.play(async () => {
      const cove = fleet.cluster.host('cove-1')
      await fleet.apply({ release: 'v2' }, { update: { bake: '1h' } })
      await fleet.until('it bakes', async () => (await fleet.status()).sites[0]?.state === 'baking')
      await fleet.type('fleet hold hosts --site cove')
      await fleet.type('fleet rollback hosts --yes')
      await fleet.terminals.sleep(120_000)
      t.regex(await fleet.type('fleet delete hosts --yes', 4), /middle of an upgrade/)
      t.is(upgradesOf(cove).installed.current, idOf('v2'))
      cove.peer?.life.pause()
      await fleet.untilAllHave('', fleet.hosts, 300_000)
      await fleet.type('fleet resume hosts --site cove')
      await fleet.terminals.sleep(120_000)
      await fleet.type('fleet delete hosts --yes')
    })
  },
)

longSerial('the other hosts of a site go back when one does not return from its trial', async (t) => {
  const fleet = new HostFleet({ hill: 3 })
  await fleet.play(async () => {
    await fleet.apply({ release: 'v2' })
    const having = (): SimHost[] => fleet.hosts.filter((host) => upgradesOf(host).installed.current !== '')
    await fleet.until('the first has switched', () => having().length === 1)
    const [first] = having() as [SimHost]
    await fleet.until('the second has switched', () => having().length === 2)
    having()
      .find((host) => host !== first)
      ?.cutPower()
    await fleet.untilAllHave('', [first], 3_600_000)
    t.regex((await fleet.status()).why, /it has not come back/)
  })
})

longSerial('a host that sleeps is woken for its turn, also at a site with signers', async (t) => {
  const fleet = new HostFleet({ hill: 3 })
  await fleet.play(async () => {
    await fleet.type('peer sleep hill-3')
    await fleet.until('it sleeps', async () => /hill-3.*asleep/.test(await fleet.type('peer list')))
    for (const host of fleet.hosts) host.signers.push(...upgradesOf(host).signers)
    await fleet.apply({ release: 'v2' }, {}, '--sign-with key --wait')
    await fleet.untilAllHave('v2')
    t.like(await fleet.status(), { state: 'stable' })
  })
})
