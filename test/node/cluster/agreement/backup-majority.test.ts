/**
 * Three hosts of a site agree without the fourth's help. One of them is put back from a backup of the days when it was alone: its
 * `peer replace` begins a generation of the site's group from the backup, and the healthy majority gives way to it.
 */
import { simGuestImage } from '../../../../simulator/guest.ts'
import type { SimHost } from '../../../../simulator/host.ts'
import { Cluster } from '../../../../simulator/cluster.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { World } from '../../../../simulator/world.ts'
import { long } from '../../../tier.ts'

long(
  'a host restored from a backup of a one-host site does not overrule the hosts that joined since',
  (t) => {
    const world = new World(1)
    const bytes = 4096
    const image = simGuestImage({ seed: 1, bytes: 64 * bytes, chunkBytes: bytes, dataChunks: 24 })
    const cluster = new Cluster(world, {
      sites: [
        { name: 'aa', peers: 1 },
        { name: 'bb', peers: 4 },
      ],
      memoryMiB: 16_384,
      images: new Map([['base.raw', image]]),
    })
    const run = (ms: number): void => world.run(world.nowMs + ms)
    const [first, second, third, fourth] = ['bb-1', 'bb-2', 'bb-3', 'bb-4'].map((name) =>
      cluster.host(name),
    ) as [SimHost, SimHost, SimHost, SimHost]
    const later = [second, third, fourth]
    const ask = (host: SimHost, method: string, params: object): unknown[] => {
      const answers: unknown[] = []
      cluster.ask(host, method, params, (outcome) => answers.push(outcome))
      run(3_000)
      return answers
    }
    for (const { terms } of cluster.hosts)
      for (const each of later) if (terms !== each.terms) cluster.network.cut(terms.id, each.terms.id)
    cluster.form(() => {})
    run(12_000)
    ask(first, 'image.import', { name: 'base', path: 'base.raw', format: 'raw' })
    const made = ['web', 'old', 'idle'].map((name) =>
      ask(first, 'vm.create', { spec: specNamed(name), start: true, dryRun: false }),
    )
    run(5_000)
    const backup = first.backup()
    const where = (): string[] =>
      cluster.hosts
        .flatMap((host) =>
          host.hypervisor
            .runningGuests()
            .map(
              (g) =>
                `${Object.values(second.node?.context.agreement.site.state.vms ?? {}).find(({ id }) => id === g.vm)?.name ?? g.vm} on ${g.host}`,
            ),
        )
        .toSorted()
    cluster.network.heal()
    run(90_000)
    t.is(cluster.formed, 5, JSON.stringify(made))
    const voters = second.node?.context.agreement.site.status().configuration.voters
    t.log('voters', voters?.length)
    // What is agreed on since, by all: one VM moves, one is deleted, one is stopped, an image gets a name, a VM is created.
    for (const [method, params] of [
      ['vm.move', { name: 'web', to: 'bb-2', mode: 'cold' }],
      ['vm.move', { name: 'idle', to: 'bb-3', mode: 'cold' }],
      ['vm.delete', { name: 'old' }],
      ['vm.create', { spec: specNamed('new'), start: true, dryRun: false }],
      ['image.import', { name: 'other', path: 'base.raw', format: 'raw' }],
    ] as const)
      t.log(method, JSON.stringify(ask(second, method, params)).slice(0, 160))
    run(20_000)
    const shown = (): string[] =>
      Object.values(second.node?.context.agreement.site.state.vms ?? {})
        .map(
          ({ name, wanted, host }) =>
            `${name} ${wanted} ${cluster.hosts.find(({ terms }) => terms.id === host)?.terms.name}`,
        )
        .toSorted()
    const images = (): string[] => Object.keys(second.node?.context.agreement.site.state.images ?? {})
    const before = [shown(), images(), where()]
    t.log('before', ...before)
    first.cutPower()
    run(20_000)
    t.log('without it', shown(), where())
    const agreed = ask(second, 'vm.create', { spec: specNamed('newest'), start: true, dryRun: false })
    t.log(JSON.stringify(agreed).slice(0, 120))
    first.restore(backup)
    first.start()
    run(3_000)
    first.kill()
    first.replace(() => first.start())
    const twice = new Set<string>()
    for (let at = 0; at < 90_000; at += 10) {
      run(10)
      const vms = cluster.hosts.flatMap((host) => host.hypervisor.runningGuests().map(({ vm }) => vm))
      for (const vm of vms) if (vms.filter((each) => each === vm).length > 1) twice.add(vm)
    }
    t.log(
      'after',
      shown(),
      images(),
      where(),
      'ran twice',
      [...twice],
      'generation',
      second.node?.context.agreement.site.generation,
    )
    t.is(second.node?.context.agreement.site.generation, 0)
    t.is(twice.size, 0)
  },
)
