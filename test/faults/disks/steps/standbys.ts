/** Steps with standbys and replicas. A takeover has to succeed while the lost host is still down, and so without its data. */
import { whySettingsDiffer } from '../claims.ts'
import { checkPoint } from '../exports.ts'
import type { Guest } from '../guest.ts'
import { adopt, busily, checkAll, deleteGuest, moveTo } from '../guests.ts'
import type { Expected } from '../history.ts'
import type { Host } from '../host.ts'
import { mergeUntil, perhapsInMerge } from '../merges.ts'
import type { World } from '../world.ts'
import { drawWrite, sprinkled } from '../writes.ts'
import { watchDrill } from './backups.ts'
import { pointsOf } from './points.ts'
import type { Steps } from './step.ts'

export async function unprotect(world: World, guest: Guest): Promise<void> {
  await world.type(`vm protect ${guest.id} --failover manual --yes`, guest.host)
  await world.type(`vm protect ${guest.id} --none --yes`, guest.host)
  await guest.until('to have no standby', ({ copy }) => !copy)
}

/** @returns Its standby. */
export async function protect(world: World, guest: Guest, failover: 'manual' | 'automatic'): Promise<Host> {
  await busily(world, guest, () => world.type(`vm protect ${guest.id} --rpo 0 --failover ${failover} --yes`))
  return untilInSync(world, guest, failover)
}

async function untilInSync(world: World, guest: Guest, failover: 'manual' | 'automatic'): Promise<Host> {
  const state = failover === 'automatic' ? 'armed' : 'in-sync'
  const { copy } = await guest.until(`to be ${state}`, (view) => view.copy?.state === state)
  return world.host(copy?.at ?? '')
}

/** Cuts the power of a guest's host after its standby has merged, and lets the standby take it over. */
async function takeOver(world: World, guest: Guest, failover: 'manual' | 'automatic'): Promise<void> {
  const standby = await protect(world, guest, failover)
  await mergeUntil(world, guest, 'merged', standby)
  await untilInSync(world, guest, failover)
  await perhapsInMerge(world, guest, world.dice.pick([guest.host, standby]))
  // On a slow machine the guest may have gone on without its copy for a while.
  await untilInSync(world, guest, failover)
  if (failover === 'automatic') await pullPlug(world, guest, [guest.host], standby)
  else {
    await guest.host.cutPower()
    await world.type(`vm failover ${guest.id} --force --yes`, standby)
  }
  await checkTakenOver(world, guest, standby, guest.expected)
  // What the standby has left in the folder of the disks shows only in the second merge after the takeover.
  for (const _ of [1, 2]) await mergeUntil(world, guest, 'merged')
}

/** Cuts the power of some hosts under a VM that is called armed. It has to start at `heir` by itself, with its settings. */
async function pullPlug(world: World, guest: Guest, hosts: readonly Host[], heir: Host): Promise<void> {
  const settings = await guest.host.settingsOf(guest.id)
  await Promise.all(hosts.map((host) => host.cutPower()))
  const whyFalse = await guest
    .until(`to run at ${heir.name}`, ({ host, state }) => host === heir.name && state === 'running')
    .then(
      async () => whySettingsDiffer(settings, await heir.settingsOf(guest.id)),
      (error: Error) => error.message,
    )
  world.tally.judge('armed', guest.name, whyFalse)
}

async function checkTakenOver(world: World, guest: Guest, by: Host, expected: Expected): Promise<void> {
  await guest.until(`to run at ${by.name}`, ({ host, state }) => host === by.name && state === 'running')
  await guest.check('after a takeover', expected)
  await guest.write(drawWrite(world.dice, guest.disks, 1))
  await world.reunite()
  await checkAll(world, 'after the lost host has returned')
}

/**
 * Waits until a holder has all that the guest has written, past a merge. Most VMs then add some deltas to that replica.
 *
 * @returns The time that the replica is not older than.
 */
export async function replicate(world: World, guest: Guest, holder: Host): Promise<number> {
  await unprotect(world, guest)
  await world.type(`vm protect ${guest.id} --replica ${holder.name} --rpo 15s --keep 1m --yes`, guest.host)
  await mergeUntil(world, guest, 'merged')
  let sinceMs = Date.now()
  const untilSafe = () => guest.until('to have a replica', ({ safeAt }) => Date.parse(safeAt ?? '') > sinceMs)
  await busily(world, guest, untilSafe)
  for (let rounds = guest.isContainer ? 0 : world.dice.below(4); rounds > 0; rounds--) {
    await guest.write(sprinkled(world.dice, guest.disks))
    if (world.dice.chance(0.5)) await guest.write(drawWrite(world.dice, guest.disks, 0.25))
    sinceMs = Date.now()
    await untilSafe()
  }
  if ((await pointsOf(world, guest)).at(-1)?.hasDeltas) world.tally.replicasWithDeltas++
  return sinceMs
}

async function untilArmedForSite(guest: Guest): Promise<void> {
  await guest.until(
    'to be armed for the loss of its site',
    ({ siteFailover }) => siteFailover?.state === 'armed',
  )
}

export const someHolder = (world: World, guest: Guest): Host =>
  world.dice.pick([world.hill, world.partnerOf(guest.host)])

export const STANDBY_STEPS: Steps = {
  standby: {
    uses: ['vm.protect'],
    async run(world, guest) {
      await perhapsInMerge(world, guest)
      await protect(world, guest, world.dice.pick(['manual', 'automatic']))
      await guest.check('with a standby')
    },
  },
  'standby-off': {
    async run(world, guest) {
      await perhapsInMerge(world, guest, await protect(world, guest, 'manual'))
      await busily(world, guest, () => unprotect(world, guest))
      await guest.check('without its standby')
    },
  },
  'takeover-automatic': { run: (world, guest) => takeOver(world, guest, 'automatic') },
  'takeover-from-standby': {
    uses: ['vm.failover'],
    run: (world, guest) => takeOver(world, guest, 'manual'),
  },
  'takeover-from-replica': {
    uses: ['vm.failover'],
    takes: 'either',
    async run(world, guest) {
      const lost = guest.host
      const next = world.partnerOf(guest.host)
      const sinceMs = await replicate(world, guest, someHolder(world, guest))
      await perhapsInMerge(world, guest)
      await lost.cutPower()
      await world.type(`vm failover ${guest.id} --force --yes`, next)
      await checkTakenOver(world, guest, next, guest.history.between(sinceMs))
      await unprotect(world, guest)
    },
  },
  replica: {
    uses: ['replica.delete'],
    async run(world, guest) {
      const holder = someHolder(world, guest)
      const sinceMs = await replicate(world, guest, holder)
      await perhapsInMerge(world, guest)
      const held = (await pointsOf(world, guest)).filter(
        ({ at, holders }) => Date.parse(at) > sinceMs && holders.some((name) => name.endsWith(holder.name)),
      )
      const [newest] = held.toSorted((a, b) => b.at.localeCompare(a.at))
      if (newest === undefined) throw new Error(`${holder.name} lists no replica of ${guest.name}`)
      await checkPoint(world, guest, newest.id, guest.history.between(Date.parse(newest.at)), holder)
      await unprotect(world, guest)
      await world.type(`vm replica delete ${guest.id} --yes`, holder)
    },
  },
  fork: {
    async run(world, guest) {
      const name = world.newName('vm')
      const sinceMs = await replicate(world, guest, world.hill)
      await perhapsInMerge(world, guest)
      await guest.host.cutPower()
      await world.type(`vm failover ${guest.id} --as ${name} --yes`, world.hill)
      const fork = await adopt(world, name, guest.history.between(sinceMs), world.hill)
      await deleteGuest(world, fork)
      await world.reunite()
      await checkAll(world, 'after a fork')
      await unprotect(world, guest)
    },
  },
  'site-drill': {
    uses: ['site.recover'],
    async run(world, guest) {
      for (const other of world.guests) if (other !== guest) await unprotect(world, other)
      await deleteReplicas(world, world.hill)
      const sinceMs = await replicate(world, guest, world.hill)
      await perhapsInMerge(world, guest)
      await watchDrill(world, 'site recover harbour --to hill --drill', world.hill, () =>
        guest.history.between(sinceMs),
      )
      await unprotect(world, guest)
    },
  },
  'site-recover': {
    uses: ['site.recover'],
    run: (world, guest) => loseSite(world, guest, 'site recover hill'),
  },
  'silent-site-failover': {
    uses: ['vm.failover'],
    run: (world, guest) => loseSite(world, guest, `vm failover ${guest.id}`),
  },
  'site-takeover-automatic': {
    needsThirdSite: true,
    async run(world, guest) {
      const { harbour, hill } = world
      // An earlier step may have recovered the VM from hill. A takeover would then bring it home, and leave nothing for
      // `site return` to do. These moves make the harbour its home.
      await unprotect(world, guest)
      for (const to of [hill, guest.host]) await moveTo(world, guest, to)
      const sinceMs = await replicate(world, guest, hill)
      await world.type(`vm protect ${guest.id} --failover site --yes`, guest.host)
      await perhapsInMerge(world, guest)
      // The writes for a merge may make the replica late, which disarms the VM for a while.
      await untilArmedForSite(guest)
      await pullPlug(world, guest, harbour, hill)
      await checkTakenOver(world, guest, hill, guest.history.between(sinceMs))
      await mergeUntil(world, guest, 'merged')
      await untilArmedForSite(guest)
      await busily(world, guest, () => world.type('site return harbour', hill))
      await guest.until(
        'to run at the harbour',
        ({ site, state }) => site === 'harbour' && state === 'running',
      )
      await guest.check('after its return')
      await unprotect(world, guest)
    },
  },
}

export async function deleteReplicas(world: World, holder: Host): Promise<void> {
  for (const { vm } of await world.ask<{ vm: string }[]>(holder, 'replica.list'))
    await world.type(`vm replica delete ${vm} --yes`, holder)
}

/** Takes a VM to the site hill, cuts the power of that site, and brings the VM back with `command`. */
async function loseSite(world: World, guest: Guest, command: string): Promise<void> {
  const holder = world.dice.pick(world.harbour)
  await unprotect(world, guest)
  await moveTo(world, guest, world.hill)
  const sinceMs = await replicate(world, guest, holder)
  await perhapsInMerge(world, guest)
  await world.hill.cutPower()
  await world.type(`${command} --to ${holder.name} --force --yes`, holder)
  await checkTakenOver(world, guest, holder, guest.history.between(sinceMs))
  await unprotect(world, guest)
}
