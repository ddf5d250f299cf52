/**
 * Steps in which a guest changes hosts by an operator's command.
 *
 * A live move must not boot the guest.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { checkSnapshots } from '../exports.ts'
import type { Guest } from '../guest.ts'
import { busily, checkAll, createVm, moveTo } from '../guests.ts'
import type { Host } from '../host.ts'
import { mergeUntil, perhapsInMerge, writeForMerge } from '../merges.ts'
import type { World } from '../world.ts'
import { untilNoJobs } from './crashes.ts'
import { deleteKept } from './images.ts'
import { unprotect } from './standbys.ts'
import type { Steps } from './step.ts'

async function move(world: World, guest: Guest, to: Host, mode: string): Promise<void> {
  await guest.check('before a move')
  const { boot } = guest
  await perhapsInMerge(world, guest)
  await busily(world, guest, () => moveTo(world, guest, to, mode))
  await guest.check(`after a ${mode} move`)
  if (mode !== 'cold' && guest.boot !== boot)
    throw new Error(`${guest.name} has booted again in a ${mode} move`)
}

export const MOVE_STEPS: Steps = {
  'move-live': {
    uses: ['vm.move'],
    cards: 2,
    run: (world, guest) =>
      move(world, guest, world.partnerOf(guest.host), world.dice.pick(['live', 'live', 'warm'])),
  },
  'move-cold': {
    takes: 'either',
    async run(world, guest) {
      await move(world, guest, world.partnerOf(guest.host), 'cold')
      await checkSnapshots(world, guest)
    },
  },
  'move-to-another-site': {
    async run(world, guest) {
      // The hill has no second host for a standby.
      await unprotect(world, guest)
      await move(world, guest, world.hill, world.dice.pick(['live', 'cold']))
      await mergeUntil(world, guest, world.dice.pick(['frozen', 'taken', 'merged']))
      await move(world, guest, world.dice.pick(world.harbour), world.dice.pick(['live', 'cold']))
      await checkSnapshots(world, guest)
    },
  },
  'move-without-kept-copies': {
    uses: ['image.kept.delete'],
    async run(world, guest) {
      const from = guest.host
      await unprotect(world, guest)
      await move(world, guest, world.partnerOf(from), 'live')
      await deleteKept(world, from, ' --force')
      await world.type('image prune --yes', from)
      await move(world, guest, from, 'live')
      await checkSnapshots(world, guest)
    },
  },
  'move-several': {
    uses: ['vm.move-batch'],
    async run(world, guest) {
      const { host } = guest
      const other =
        world.guests.find((each) => each !== guest && each.host === host) ?? (await createVm(world, { host }))
      await perhapsInMerge(world, guest)
      await busily(world, guest, () =>
        world.type(`vm move ${guest.name} ${other.name} --to ${world.partnerOf(host).name} --yes`),
      )
      await checkAll(world, 'after a batch of moves')
    },
  },
  'move-cancelled': {
    uses: ['job.cancel'],
    async run(world, guest) {
      // The limit and the new data keep the move from ending first.
      await unprotect(world, guest)
      await writeForMerge(world, guest)
      await perhapsInMerge(world, guest)
      const line = `vm move ${guest.id} --to ${world.partnerOf(guest.host).name} --bwlimit 200kbit --yes --detach`
      const { item } = JSON.parse(await world.type(line, guest.host)) as {
        item: { job?: string; id?: string }
      }
      await sleep(world.dice.below(2_000))
      await world.type(`job cancel ${item.job ?? item.id}`, guest.host)
      await untilNoJobs(world)
      await guest.running()
      await guest.check('after a cancelled move')
    },
  },
  'site-evacuate': {
    uses: ['site.evacuate', 'site.return'],
    async run(world, guest) {
      // The guest visits the hill and is its only VM, so that the harbour's other guests need not move.
      await unprotect(world, guest)
      await move(world, guest, world.hill, 'live')
      const refuge = world.dice.pick(world.harbour)
      await perhapsInMerge(world, guest)
      await busily(world, guest, () => world.type(`site evacuate hill --to ${refuge.name}`))
      await checkAll(world, 'after an evacuation')
      await mergeUntil(world, guest, world.dice.pick(['frozen', 'taken', 'merged']))
      // Guests that an earlier step has recovered from the hill return too.
      const { vms } = await world.ask<{ vms: { id: string }[] }>(refuge, 'site.return', {
        name: 'hill',
        dryRun: true,
      })
      const returning = world.guests.filter(({ id }) => vms.some((each) => each.id === id))
      for (const each of returning) await unprotect(world, each)
      await busily(world, guest, () => world.type('site return hill'))
      await checkAll(world, 'after the return from an evacuation')
      if (guest.host !== world.hill) throw new Error(`${guest.name} has not returned to the hill`)
      for (const each of returning) await move(world, each, refuge, 'live')
      await checkSnapshots(world, guest)
    },
  },
  drain: {
    uses: ['peer.drain'],
    async run(world, guest) {
      const { host } = guest
      await perhapsInMerge(world, guest)
      await busily(world, guest, () => world.type(`peer drain ${host.name} --move-vms`))
      await checkAll(world, `after ${host.name} was drained`)
      if (guest.host === host) throw new Error(`${guest.name} is still on ${host.name}, which was drained`)
      await world.type(`peer drain ${host.name} --undo`)
      await checkSnapshots(world, guest)
    },
  },
}
