/** Makes the state of the mesh that every page of the console has. It extends the items of the status page. */
import { shownWithSites } from '../../base/text.ts'
import { fleetOf, hostOf, linkOf, pick, reportTime, siteOf, vmOf } from '../../endpoints/status/page-items.ts'
import type { Answer } from '../../rpc/operations.ts'
import { isUnfinished } from './jobs.ts'
import { hasStandby } from './losses.ts'
import { noticesOf } from '../../vm/vm-marks.ts'

export type Live = ReturnType<typeof liveOf>

type Answers = {
  readonly status: Answer<'status'>
  readonly sites: Answer<'site.list'>
  readonly peers: Answer<'peer.list'>
  readonly vms: Answer<'vm.list'>
  readonly jobs: Answer<'job.list'>
  readonly links: Answer<'links'>
  readonly fleets: Answer<'fleet.list'>
}

export function liveOf({ fleets, jobs, links, peers, sites, status, vms }: Answers, nowMs: number) {
  const seenAt = lastReports({ sites, vms }, nowMs)
  // An operator of one site or project gets no list if that scope has no known problem.
  const { cutOffFrom = [], problems } = status as Partial<typeof status>
  return {
    asOf: new Date(nowMs).toISOString(),
    ...pick(status, 'peer', 'site'),
    problems: (problems ?? []).map(shownWithSites),
    // A peer that has just started reports no problem about a site that it has yet to hear from.
    isWell: problems?.length === 0 && cutOffFrom.length === 0,
    survival: status.survival?.lines ?? [],
    sites: sites
      .filter((site) => site.peers > 0)
      .map((site) => ({
        ...siteOf(site),
        ...pick(site, 'memoryMiB', 'memoryCommittedMiB', 'reported', 'limited'),
        seenAt: seenAt.get(site.name) ?? null,
      })),
    hosts: peers.map((peer) => ({
      ...hostOf(peer),
      ...pick(peer, 'state', 'cpus', 'memoryMiB', 'witness', 'version'),
    })),
    vms: vms.map((vm) => ({
      ...vmOf(vm, nowMs),
      ...(seenAt.has(vm.site) && { seenAt: seenAt.get(vm.site) as string }),
      ...pick(vm, 'runtime'),
      notices: noticesOf(vm),
      ...(hasStandby(vm) && { hasStandby: true }),
      ...(vm.replicaFault && { replicaFault: vm.replicaFault.why }),
      ...(vm.backupFault && { backupFault: vm.backupFault.why }),
    })),
    jobs: jobs.filter(isUnfinished),
    links: links.map(linkOf),
    fleets: fleets.map(fleetOf),
  }
}

/**
 * Returns the time of the last report of each cut-off site, which all pages show for the site, its hosts and its VMs. A
 * large site reports some of its VMs separately, so the oldest of these times counts. It may be well before the cut,
 * because an idle site seldom reports.
 */
function lastReports({ sites, vms }: Pick<Answers, 'sites' | 'vms'>, nowMs: number): Map<string, string> {
  const vmsBySite = Map.groupBy(vms, ({ site }) => site)
  const cutOff = sites.filter(({ outOfSightSince, reported }) => reported && outOfSightSince !== null)
  return new Map(
    cutOff.map((site) => {
      const ages = [site, ...(vmsBySite.get(site.name) ?? [])].map(({ ageMs }) => ageMs)
      return [site.name, reportTime(Math.max(...ages), nowMs)]
    }),
  )
}
