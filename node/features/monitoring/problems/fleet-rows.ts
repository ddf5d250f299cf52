/** Defines the problems of fleets: rollouts that have stopped, and sites that cannot take part. */
import { listed } from '../../../base/text.ts'
import type { FleetSiteView, FleetStatus } from '../../../rpc/operations/rollouts.ts'
import { cannotUpdate, hasOutsider, hasStopped, hasUnproven } from '../../../state/fleets/fleet-troubles.ts'
import { APART_MAX, type Cases, type Known, namesOf, row, sentence, timeOf } from './row.ts'
import { many } from '../../../../protocols/wording/plural.ts'

const fleetSites =
  (is: (site: FleetSiteView) => boolean) =>
  ({ fleets = [] }: Known): FleetSiteView[] =>
    fleets.flatMap(({ sites }) => sites.filter(is))
const sitesOf = (all: readonly FleetSiteView[]): string => listed([...new Set(all.map(({ site }) => site))])
const fleetCommand =
  (verb: string) =>
  ([{ fleet, site }]: Cases<FleetSiteView>): string[] => ['godwit', 'fleet', verb, fleet, '--site', site]

/** Whether a rollout has stalled because this site is held after a restore, which `unreleased-vm` reports. */
const awaitsRelease = ({ sites, state }: FleetStatus, { status, unreleased = [] }: Known): boolean =>
  state === 'stalled' &&
  unreleased.length > 0 &&
  sites.some((each) => each.site === status.site && each.state === 'held')

export const FLEET_ROWS = {
  'stopped-rollout': row<FleetStatus>({
    level: 'act',
    of: (known) =>
      (known.fleets ?? []).filter(
        (fleet) => hasStopped(fleet, known.nowMs) && !fleet.awaitsPromotion && !awaitsRelease(fleet, known),
      ),
    title: (fleets) => `The rollout of ${namesOf(fleets)} has stopped`,
    text: ([{ name, state, why }], known) =>
      `${sentence(why, known)} ${state === 'failed' ? 'It was withdrawn, and goes to no further site.' : `It goes on when they can take part again, or after godwit fleet promote ${name}.`}`,
    since: ({ since }) => timeOf(since),
    next: ([{ name, stable, state }]) =>
      state === 'failed' && stable !== null
        ? ['godwit', 'fleet', 'rollback', name, '--to', String(stable)]
        : ['godwit', 'fleet', 'status', name],
    does: ([{ stable, state }]) =>
      state === 'failed' && stable !== null
        ? `stay on revision ${stable} (add --sign-with if its sites have signers)`
        : 'see each site',
  }),
  'unconfirmed-rollout': row<FleetStatus>({
    level: 'act',
    of: ({ fleets = [] }) => fleets.filter(({ awaitsPromotion }) => awaitsPromotion),
    title: (fleets) => `The rollout of ${namesOf(fleets)} waits for you`,
    text: ([{ name, why }], known) =>
      `${sentence(why, known)} Look at them yourself. If they do not work, type godwit fleet rollback ${name}. A guest agent or a check spares you this step.`,
    next: ([{ name }]) => ['godwit', 'fleet', 'promote', name],
    does: () => 'go on, once you have seen that they work',
  }),
  'failed-update': row<FleetSiteView>({
    level: 'act',
    of: fleetSites((site) => cannotUpdate(site) && !hasOutsider(site)),
    title: (all) => `A fleet cannot be updated at ${sitesOf(all)}`,
    text: (all) =>
      [...Map.groupBy(all, ({ fleet }) => fleet).values()]
        .flatMap((same) => same.slice(0, 1))
        .slice(0, APART_MAX)
        .map(({ id, state, why }) => `${id} is ${state}${why && `: ${why}`}.`)
        .join(' '),
    next: fleetCommand('resume'),
    does: () => 'try again, once the cause is mended',
  }),
  'unproven-vm': row<FleetSiteView>({
    level: 'act',
    of: fleetSites(hasUnproven),
    isApart: true,
    title: (all) => `A VM of a fleet may not work at ${sitesOf(all)}`,
    text: ([{ id, state, why }]) =>
      `${id} is ${state === 'held' ? 'held' : 'waiting for its rollout'}, and ${why}. The VM keeps that revision until the fleet goes on.`,
    next: ([{ fleet, site, state }]) => [
      'godwit',
      'fleet',
      'resume',
      fleet,
      ...(state === 'held' ? ['--site', site] : []),
    ],
    does: () => 'let the fleet go on, once nobody works on that VM',
  }),
  'vm-outside-fleet': row<FleetSiteView>({
    level: 'act',
    of: fleetSites(hasOutsider),
    isApart: true,
    title: (all) => `A VM at ${sitesOf(all)} is outside its fleet`,
    text: ([{ fleet }]) =>
      `It has a name that fleet ${fleet} uses, and gets no updates. A VM that came back from a backup is such a VM. If it is unrelated, rename it.`,
    next: fleetCommand('adopt'),
    does: () => 'let the fleet replace its system disks; its data disks stay',
  }),
  'unrestored-fleet': row<FleetSiteView>({
    level: 'act',
    // The site's report follows its restored VMs only after some seconds.
    of: (known) =>
      fleetSites(({ cause, contact }) => contact === 'reachable' && cause?.code === 'awaits-restore')(
        known,
      ).filter(
        ({ fleet, site }) =>
          known.restore === undefined ||
          site !== known.status.site ||
          !known.vms.some((vm) => vm.site === site && vm.name === fleet),
      ),
    isApart: true,
    title: (all) => `A fleet has no VMs at ${sitesOf(all)}`,
    text: ([{ fleet, site }]) =>
      `${site} was lost with its VMs, so fleet ${fleet} is held there. If the site has backups, godwit site restore on its host gives the fleet its VMs back, with their data.`,
    next: fleetCommand('resume'),
    does: () => 'let the fleet create blank VMs instead',
  }),
  'outdated-site': row<FleetSiteView>({
    level: 'act',
    of: fleetSites(({ contact }) => contact === 'outdated'),
    title: (all) => `A newer godwit is needed at ${sitesOf(all)}`,
    text: ([{ site, why }]) => `VMs at ${site} run on, but get no revisions: ${why}.`,
    next: ([{ site }]) => ['godwit', 'peer', 'list', '--filter', `site=${site}`, '-o', 'wide'],
    does: () => 'see its hosts and their versions',
  }),
  'paused-rollout': row<FleetStatus>({
    level: 'watch',
    of: ({ fleets = [] }) => fleets.filter(({ state }) => state === 'paused'),
    title: (fleets) => `The rollout of ${namesOf(fleets)} is paused`,
    text: ([{ candidate, total, updated }]) =>
      `${updated} of ${many(total, 'site')} run revision ${candidate}.`,
    next: ([{ name }]) => ['godwit', 'fleet', 'resume', name],
    does: () => 'let it go on',
  }),
  'fleet-conflict': row<FleetSiteView>({
    level: 'watch',
    of: fleetSites(({ conflicts }) => conflicts > 0),
    title: (all) => `Changes at ${sitesOf(all)} conflict with the files`,
    text: ([{ fleet, site }]) => `The site's values hold until godwit fleet reset ${fleet} --site ${site}.`,
    next: fleetCommand('show'),
    does: () => 'see both values',
  }),
}
