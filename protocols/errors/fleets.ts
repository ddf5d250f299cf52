/** The errors of fleets and their rollouts. */
import { row } from './row.ts'

export const FLEET_ERRORS = {
  FLEETS_FULL: row<{ max: number }>({
    retry: false,
    exit: 4,
    say: (f) => `a mesh has at most ${f.max} fleets`,
    next: () => 'godwit fleet list, and godwit fleet delete for one that has no VMs',
  }),
  HOST_FLEET_EXISTS: row<{ fleet: string }>({
    retry: false,
    exit: 4,
    say: (f) => `a mesh has one fleet of hosts, and that is ${f.fleet}`,
    next: (f) => `add the sites to the table of ${f.fleet}; its columns can give each another release`,
  }),
  FLEET_IN_USE: row<{ fleet: string; site: string; why: string }>({
    retry: false,
    exit: 4,
    say: (f) => `fleet ${f.fleet} is in use: site ${f.site} ${f.why}`,
    next: (f) =>
      `delete its VMs, or keep them without the fleet: godwit fleet release ${f.fleet} --site ${f.site}`,
  }),
  FLEET_CHANGED: row<{ fleet: string }>({
    retry: true,
    exit: 4,
    say: (f) => `fleet ${f.fleet} has changed meanwhile`,
    next: (f) => `godwit fleet status ${f.fleet}, and repeat this command`,
  }),
  NO_ROLLOUT: row<{ fleet: string }>({
    retry: false,
    exit: 4,
    say: (f) => `no revision of fleet ${f.fleet} is being rolled out`,
    next: (f) => `godwit fleet history ${f.fleet}`,
  }),
  ROLLOUT_ENDED: row<{ fleet: string; why: string; next?: string }>({
    retry: false,
    exit: 1,
    say: (f) => `the rollout of fleet ${f.fleet} has stopped: ${f.why}`,
    next: (f) => f.next ?? `godwit fleet status ${f.fleet}`,
  }),
}
