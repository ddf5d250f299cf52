/** Makes the state of the mesh that every page of the console has. It extends the items of the status page. */
import { shownWithSites } from '../../../base/text.ts'
import { fleetOf, hostOf, linkOf, pick, siteOf, vmOf } from '../../../endpoints/status/page-items.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { hasStandby } from './losses.ts'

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
  return {
    asOf: new Date(nowMs).toISOString(),
    ...pick(status, 'peer', 'site'),
    problems: status.problems.map(shownWithSites),
    survival: status.survival?.lines ?? [],
    sites: sites
      .filter((site) => site.peers > 0)
      .map((site) => ({ ...siteOf(site), ...pick(site, 'memoryMiB', 'memoryCommittedMiB', 'reported') })),
    hosts: peers.map((peer) => ({
      ...hostOf(peer),
      ...pick(peer, 'state', 'cpus', 'memoryMiB', 'witness', 'version'),
    })),
    vms: vms.map((vm) => ({
      ...vmOf(vm, nowMs),
      ...pick(vm, 'runtime'),
      ...(hasStandby(vm) && { hasStandby: true }),
      ...(vm.backupFault && { backupFault: vm.backupFault.why }),
    })),
    jobs: jobs.filter(({ state }) => state === 'running' || state === 'pending'),
    links: links.map(linkOf),
    fleets: fleets.map(fleetOf),
  }
}
