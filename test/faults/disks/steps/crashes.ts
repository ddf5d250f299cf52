/**
 * Faults that end processes or cut the power: during a merge, during a write, and in the middle of a command.
 *
 * `qemu-img` alone has to read the disks before the peer is back.
 */
import { globSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { JobView } from '../../../../node/rpc/views.ts'
import { checkSnapshots, checkWithQemuImg } from '../exports.ts'
import type { Guest } from '../guest.ts'
import { checkAll, createVm, importImage, makeRoom, moveTo, poolOf, removeImage } from '../guests.ts'
import type { Host } from '../host.ts'
import { isMerging, perhapsInMerge } from '../merges.ts'
import { patiently } from '../patience.ts'
import type { World } from '../world.ts'
import { drawWrite } from '../writes.ts'
import { protect } from './standbys.ts'
import type { Step, Steps } from './step.ts'

const STRIKES = {
  peer: (host: Host) => host.stopPeer('SIGKILL'),
  guest: (host: Host, guest: Guest) => host.killGuest(guest.id),
  all: (host: Host) => host.killAll(),
  power: (host: Host) => host.cutPower(),
}
type Strike = keyof typeof STRIKES

/** Strikes while the guest has a write in progress, or one that it has not flushed. */
async function strike(world: World, guest: Guest, kind: Strike, host = guest.host): Promise<void> {
  const { dice } = world
  const endsGuest = host === guest.host && kind !== 'peer'
  const order = drawWrite(dice, guest.disks, 2)
  const givenUp = new AbortController()
  // An order to a container is a command, which cannot be taken back once it is on its way.
  const isUnflushed = guest.isContainer || dice.chance(0.4)
  if (isUnflushed) await guest.write({ ...order, isUnflushed: true })
  const writing = isUnflushed ? undefined : guest.write(order, givenUp.signal)
  const striking = async (): Promise<void> => {
    await sleep(dice.below(20))
    if (endsGuest) givenUp.abort()
    world.note(`the lab strikes ${host.name}: ${kind}`)
    await STRIKES[kind](host, guest)
  }
  await Promise.all([writing, striking()])
}

/** The first merge of a disk differs from the later ones, so some faults get a new VM. */
async function perhapsNew(world: World, guest: Guest): Promise<Guest> {
  if (guest.isContainer || world.dice.chance(0.7)) return guest
  await makeRoom(world, guest)
  return createVm(world)
}

const crash = (kind: Strike, cards: number): Step => ({
  cards,
  takes: 'either',
  async run(world, given) {
    const guest = await perhapsNew(world, given)
    const { host } = guest
    await perhapsInMerge(world, guest)
    await strike(world, guest, kind)
    if (kind === 'peer' && !guest.isContainer) {
      await guest.check('while its peer is down')
      if (isMerging(host, guest)) world.tally.readsInMerges++
    }
    // The standby of an armed VM may have taken it over by now, but the disks here are still right.
    if (kind === 'all' || kind === 'power') await checkWithQemuImg(world, guest)
    await world.reunite()
    await checkAll(world, `after a crash (${kind})`)
    if (kind === 'power') await checkSnapshots(world, guest)
  },
})

/** Commands that take long enough to be interrupted, and after which the guest has the same data whether they got through or not. */
const COMMANDS: Readonly<Record<string, (world: World, guest: Guest) => string[]>> = {
  move: (world, { host, id }) => [
    `vm move ${id} --to ${world.partnerOf(host).name} --mode ${world.dice.pick(['live', 'cold'])} --yes`,
  ],
  pool: (_, guest) => [
    `vm set ${guest.id} --pool ${poolOf(guest) === 'bulk' ? 'default' : 'bulk'}`,
    `vm restart ${guest.id}`,
  ],
  snapshot: (world, { id }) => [`vm snapshot create ${id} ${world.newName('snap')}`],
  prune: () => ['image prune --yes'],
  standby: (_, { id }) => [`vm protect ${id} --rpo 0 --detach`],
}

export async function untilNoJobs(world: World): Promise<void> {
  for (const host of world.hosts)
    await patiently(`the jobs of ${host.name} to end`, async () =>
      (await world.ask<JobView[]>(host, 'job.list')).every(
        ({ state }) => state !== 'running' && state !== 'pending',
      ),
    )
}

/** Returns the bytes in the base files that downloads write directly. The chunk store has a hard link to each. */
const landedBytes = ({ drives, peer }: Host): number =>
  globSync([peer.folder, drives.bulk.folder].map((folder) => join(folder, '**/bases/*.writing')))
    .map((path) => statSync(path, { throwIfNoEntry: false }))
    .reduce((sum, found) => sum + (found?.nlink === 2 ? 512 * found.blocks : 0), 0)

/** Strikes a host in the middle of a first copy inside the site, which goes straight into a base there. */
async function crashInFirstCopy(world: World, kept: Guest): Promise<void> {
  const { dice, harbour, tier } = world
  const to = dice.pick(harbour.filter(({ plan }) => plan.store !== 'encrypted'))
  const host = world.partnerOf(to)
  const mib = 3 * tier.mergeMiB
  await makeRoom(world, kept)
  const image = await importImage(world, host, mib)
  const guest = await createVm(world, { host, image })
  const mode = dice.pick(['live', 'cold'])
  const dueBytes = mib * 1024 ** 2 * (0.1 + dice() / 2)
  const kind = dice.pick(['peer', 'power', 'power', 'power'] as const)
  const victim = dice.pick([to, to, to, host])
  // The limit makes the copy last four seconds.
  await world.type(
    `vm move ${guest.id} --to ${to.name} --mode ${mode} --bwlimit ${2 * mib}Mbit --yes --detach`,
    host,
  )
  await patiently(`a base to grow at ${to.name}`, () => landedBytes(to) > dueBytes)
  world.note(`the lab strikes ${victim.name}: ${kind}`)
  await STRIKES[kind](victim)
  await world.reunite()
  await untilNoJobs(world)
  await checkAll(world, `after a crash (${kind}) in a first copy`)
  if (guest.host !== to) await moveTo(world, guest, to, mode)
  // Whatever the store refers to in the interrupted file has to survive the next cut too.
  await strike(world, guest, 'power')
  await checkWithQemuImg(world, guest)
  await world.reunite()
  await checkAll(world, 'after a power cut that follows a first copy')
  await removeImage(world, image)
}

export const CRASH_STEPS: Steps = {
  'crash-in-first-copy': { cards: 2, run: crashInFirstCopy },
  'kill-peer': crash('peer', 2),
  'kill-guest': crash('guest', 1),
  'kill-all': crash('all', 1),
  'power-cut': crash('power', 2),
  'crash-of-standby': {
    async run(world, guest) {
      const standby = await protect(world, guest, 'manual')
      await perhapsInMerge(world, guest, standby)
      await strike(world, guest, world.dice.pick(['peer', 'guest', 'all', 'power']), standby)
      await guest.check('after its standby has crashed')
      await world.reunite()
      await guest.until('to be in sync again', ({ copy }) => copy?.state === 'in-sync')
      await checkAll(world, 'after a standby has returned')
    },
  },
  'crash-in-command': {
    cards: 2,
    async run(world, guest) {
      const { dice } = world
      const { host } = guest
      const lines = dice.pick(Object.values(COMMANDS))(world, guest)
      const kind = dice.pick(['peer', 'all', 'power'] as const)
      const victim = dice.pick([host, host, world.partnerOf(host)])
      for (const line of lines.slice(0, -1)) await world.type(line)
      await perhapsInMerge(world, guest)
      const interrupt = async (): Promise<void> => {
        await sleep(150 + dice.below(dice.pick([300, 1_500])))
        world.note(`the lab strikes ${victim.name}: ${kind}`)
        await STRIKES[kind](victim)
        await world.reunite()
      }
      await Promise.all([world.attempt(lines.at(-1) ?? '', host), interrupt()])
      await untilNoJobs(world)
      await checkAll(world, `after a crash (${kind}) in ${lines.at(-1)}`)
      await checkSnapshots(world, guest)
    },
  },
}
