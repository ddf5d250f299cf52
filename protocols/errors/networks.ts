/** The errors of networks. */
import { row } from './row.ts'

export const NETWORK_ERRORS = {
  /** `name` is the network, or the interface of `host`, that has the overlapping subnet. */
  SUBNET_IN_USE: row<{ subnet: string; other: string; name: string; host?: string }>({
    retry: false,
    exit: 4,
    say: (f) =>
      `${f.subnet} overlaps ${f.other} of ${f.host === undefined ? `network ${f.name}` : `${f.name} on host ${f.host}`}`,
    next: () => 'choose another --subnet',
  }),
  /** `awaited` lists the sites that have not reported their address blocks to a recovered mesh. */
  NO_ADDRESS: row<{ network: string; site: string; isFull: boolean; awaited: string[] }>({
    retry: true,
    exit: 4,
    say(f) {
      const why = f.isFull
        ? 'the subnet has no free block'
        : f.awaited.length > 0
          ? `the recovered mesh gives no more until it has heard from ${f.awaited.join(', ')}`
          : 'it gets more only while it reaches the mesh'
      return `site ${f.site} has run out of address blocks of network ${f.network}, and ${why}`
    },
    next: (f) =>
      `godwit network show ${f.network}; deleting a VM that was created at ${f.site} frees its address`,
  }),
  NO_TUNNEL: row<{ host: string }>({
    retry: true,
    exit: 4,
    say: (f) => `host ${f.host} uses no network`,
    next: () => 'godwit doctor',
  }),
  NETWORK_SETUP: row<{ program: string; why: string }>({
    retry: true,
    exit: 1,
    say: (f) => `cannot set up this host's part of a network: ${f.program}: ${f.why}`,
    next: () => 'godwit doctor',
  }),
  /** `network` is the network that uses the port. It is absent if a program or a VM's forward uses the port. */
  PORT_IN_USE: row<{ host: string; protocol: string; port: number; network?: string }>({
    retry: false,
    exit: 4,
    say: (f) =>
      `port ${f.port}/${f.protocol} of ${f.host} is in use by ${f.network === undefined ? "a program or a VM's forward" : `network ${f.network}`}`,
    next: (f) =>
      `choose another --port or --host${f.network === undefined ? '' : `, or godwit network unpublish ${f.network} ${f.port}/${f.protocol}`}`,
  }),
  NETWORK_FULL: row<{ network: string; what: string; max: number }>({
    retry: false,
    exit: 4,
    say: (f) => `network ${f.network} has its limit of ${f.max} ${f.what}`,
    next: (f) => `godwit network show ${f.network}`,
  }),
  NETWORK_CHANGED: row<{ network: string }>({
    retry: true,
    exit: 4,
    say: (f) => `another command has changed network ${f.network} meanwhile`,
    next: () => 'repeat this one',
  }),
  NETWORK_IN_USE: row<{ network: string; vms: string[]; silent: string[] }>({
    retry: false,
    exit: 4,
    say: (f) =>
      f.vms.length > 0
        ? `network ${f.network} has NICs of ${f.vms.join(', ')}`
        : `network ${f.network} may be in use at sites that do not answer: ${f.silent.join(', ')}`,
    next: (f) =>
      f.vms.length > 0
        ? 'delete those VMs, or give them other NICs: godwit vm set VM --nic user'
        : `godwit network delete ${f.network} --force`,
  }),
}
