/**
 * The source of a live move has offered its held guest, and then loses the promise: the record is damaged, or the store is put back from
 * a backup. After `peer replace` its grant is unconfirmed, so it starts nothing. It must not wake the held guest either.
 */
import test from 'ava'
import { SimStore } from '../../../../simulator/store.ts'
import { key } from '../../../../storage/keyspace.ts'
import { Mesh } from '../../mesh.ts'

const SOURCE = 'aa-3'
const DESTINATION = 'bb-1'

for (const mode of ['cold', 'live'] as const)
  for (const loss of ['damaged', 'restored'] as const)
    test(`a ${mode} move whose source has a ${loss} store after its offer: the VM runs once`, (t) => {
      const mesh = new Mesh([3, 1, 1], 3)
      const { hosts, network } = mesh.cluster
      const cutOff = (name: string): void => {
        for (const { terms } of hosts)
          if (terms.name !== name) network.cut(mesh.host(name).terms.id, terms.id)
      }
      const id = mesh.running('web', SOURCE)
      const source = mesh.host(SOURCE)
      mesh.run(5_000)
      const backup = source.backup()
      mesh.run(2_000)

      // The destination has the offer, and its line fails at the moment at which it proposes the take.
      const { agreement } = mesh.context(DESTINATION)
      const propose = agreement.proposeMesh.bind(agreement)
      let isTaking = false
      agreement.proposeMesh = (command, done) => {
        if (command.kind === 'move-take' && !isTaking) cutOff(DESTINATION)
        isTaking ||= command.kind === 'move-take'
        propose(command, done)
      }
      mesh.value(SOURCE, 'vm.move', { name: 'web', to: DESTINATION, mode })
      mesh.until('the destination proposes the take', () => isTaking, 60_000)

      source.kill()
      if (loss === 'restored') source.restore(backup)
      else {
        const pairs = new Map(source.store.whatACrashLeaves().recovered(''))
        const value = Uint8Array.from(pairs.get(key('promise', id)) ?? [])
        value[value.length >> 1] = (value[value.length >> 1] ?? 0) ^ 1
        source.store = new SimStore(mesh.world, SOURCE, pairs.set(key('promise', id), value))
      }
      source.start()
      mesh.run(3_000)
      t.truthy(mesh.context(SOURCE).binding.mismatch, 'the peer refuses its folder')
      source.kill()
      source.replace(() => source.start())
      mesh.until('the source is back', () => source.running)
      const { unconfirmedGrants } = mesh.context(SOURCE)
      mesh.until('it has caught up', () => unconfirmedGrants.whyCatchingUp() === undefined, 120_000)
      mesh.run(20)

      // The line of the destination is back, and now the source is the one that is cut off.
      network.heal()
      cutOff(SOURCE)
      mesh.run(30_000)
      t.deepEqual(mesh.whereRuns(id), [DESTINATION])
    })
