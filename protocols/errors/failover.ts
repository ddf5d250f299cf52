/** The errors of failover, and of the recovery of a lost site. */
import { row } from './row.ts'

export const FAILOVER_ERRORS = {
  HOST_ALIVE: row<{ vm: string; host: string }>({
    retry: true,
    exit: 4,
    say: (f) => `${f.vm} needs no failover: its host ${f.host} answers, or did until a moment ago`,
    next: (f) =>
      `godwit vm move ${f.vm} --to PEER, which loses nothing; godwit vm restore ${f.vm} --at TIME to go back in time; godwit status if that host lacks its disks`,
  }),
  NO_COPY: row<{ vm: string; why: string }>({
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.vm} has no synchronous copy: ${f.why}. Its rule stays, and it gets one as soon as that is mended`,
    next: (f) => `godwit peer list; or godwit vm protect ${f.vm} --rpo off --failover manual`,
  }),
  NOT_ARMED: row<{ vm: string; why: string; next: string }>({
    retry: true,
    exit: 4,
    say: (f) => `${f.vm} is not armed: ${f.why}. Its rule stays, and it is armed as soon as that is mended`,
    next: (f) => f.next,
  }),
  STILL_ARMED: row<{ vm: string; holder: string }>({
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.vm} is still armed, because neither ${f.holder} nor a majority of the mesh has confirmed the change. If ${f.holder} takes it over first, it runs there without that change`,
    next: (f) => `godwit vm show ${f.vm}, once the other sites can be reached again`,
  }),
  HOST_SILENT: row<{ vm: string; host: string; afterMs: number; retryAfterMs: number }>({
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.host}, the host of ${f.vm}, has been silent for ${Math.round(f.afterMs / 1_000)} s, and does not count as lost yet`,
    next: (f) => `repeat the command in ${Math.ceil(f.retryAfterMs / 1_000)} s`,
  }),
  FAILOVER_DUE: row<{ vm: string; standby: string; isRemote?: boolean }>({
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.vm} is armed: ${f.standby} takes it over by itself ${f.isRemote === true ? 'within a minute, from its newest replica' : 'within seconds, with every flushed write'}`,
    next: (f) => `godwit vm show ${f.vm}`,
  }),
  VM_WAITS: row<{ vm: string; standby: string; isRemote?: boolean }>({
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.vm} is armed, and waits for ${f.isRemote === true ? 'the mesh' : 'its site'}: ${f.standby} may have taken it over`,
    next: (f) =>
      `bring ${f.standby} or a majority of the ${f.isRemote === true ? 'mesh' : 'site'} back; or, once you know that ${f.standby} does not run it: godwit vm start ${f.vm} --force`,
  }),
  FAILOVER_UNSAFE: row<{ vm: string; host: string }>({
    retry: false,
    exit: 4,
    say: (f) => `${f.vm} may still run on ${f.host}: a host that is cut off looks like one that is off`,
    next: (f) =>
      `godwit vm failover ${f.vm} --force, once you know that it does not; or --as NAME for a fork`,
  }),
  FAILOVER_NO_MAJORITY: row<{ vm: string; site: string; to?: string }>({
    retry: false,
    exit: 4,
    say: (f) =>
      `${f.to === undefined ? `site ${f.site}` : 'the mesh'} has no majority, so nothing would stop ${f.vm} when its host returns`,
    next: (f) =>
      (f.to === undefined
        ? `godwit raft health --group site/${f.site} shows what the site needs`
        : `godwit site recover ${f.site} --to ${f.to} --force --recover-mesh, once you know that ${f.site} is lost`) +
      `; or godwit vm failover ${f.vm} --as NAME for a copy`,
  }),
  VM_UNKNOWN: row<{ vm: string; sites: string[]; next: string }>({
    retry: true,
    exit: 4,
    say: (f) => `${f.vm} may be at a site that is cut off or has no majority: ${[f.sites].flat().join(', ')}`,
    next: (f) => f.next,
  }),
  TWIN_RUNS: row<{ vm: string; twin: string }>({
    retry: false,
    exit: 4,
    say: (f) => `${f.vm} runs already as ${f.twin}, with the same addresses`,
    next: (f) => `godwit vm show ${f.twin}; to replace it, stop it and repeat this command`,
  }),
  SITE_ALIVE: row<{ site: string; peer: string }>({
    retry: true,
    exit: 4,
    say: (f) => `site ${f.site} is not lost: ${f.peer} answers`,
    next: (f) => `godwit vm move ${f.site}/VM --to SITE, which loses nothing; or add --drill for a trial`,
  }),
  SITE_JUST_SILENT: row<{ site: string; retryAfterMs: number }>({
    retry: true,
    exit: 4,
    say: (f) => `site ${f.site} does not answer, but not for long enough to count as lost`,
    next: (f) => `repeat the command in ${Math.ceil(f.retryAfterMs / 1_000)} s`,
  }),
  MESH_LOST: row<{ site: string; peer: string; to?: string }>({
    retry: false,
    exit: 4,
    say: (f) =>
      `the mesh has no majority without site ${f.site}, so its group has to be recovered first, on ${f.peer}`,
    next: (f) =>
      f.to === undefined
        ? `on ${f.peer}: systemctl stop godwit; godwit raft recover --group mesh; systemctl start godwit. Then repeat this command`
        : `godwit site recover ${f.site} --to ${f.to} --force --recover-mesh, once you know that ${f.site} is lost`,
  }),
  RECOVERY_UNSAFE: row<{ site: string; to: string }>({
    retry: false,
    exit: 4,
    say: (f) => `the VMs of ${f.site} may still run: a site that is cut off looks like one that is lost`,
    next: (f) =>
      `godwit site recover ${f.site} --to ${f.to} --force, once you know that they reach no client`,
  }),
  RECOVERY_INCOMPLETE: row<{ site: string; names: string[]; job: string }>({
    retry: true,
    exit: 1,
    say: (f) => `not all VMs of ${f.site} have come up: ${f.names.join(', ')}`,
    next: (f) => `godwit job show ${f.job} has the reasons; repeat the command when they are mended`,
  }),
}
