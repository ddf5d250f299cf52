/**
 * The checks of `godwit doctor`, one row each. A check looks at facts of this host, and of its peer if that runs, and
 * says for each finding what to do. The table in docs/reference/doctor.md is generated from `CHECKS`.
 */
import { humanBytes } from '../../../protocols/wording/amounts.ts'
import { describeFailure, nextStep } from '../../../protocols/errors.ts'
import type { Absence } from '../../../protocols/errors/machine.ts'
import { describeClock } from '../../base/clock-difference.ts'
import { listed } from '../../base/text.ts'
import type { DialBack, StatusView } from '../../rpc/views.ts'
import type { RouterFault } from '../../drivers/network/router.ts'
import type { Firewall } from '../../drivers/network/firewalls.ts'
import type { Means } from '../../drivers/common/loopback-means.ts'
import { type Finding, type Found, ok, problem, skipped, warning } from './finding.ts'
import { judgeOffice, type OfficeFacts } from './office.ts'
import { judgePacketSizes, judgeWebAddresses, type WebTrial } from './paths.ts'
import type { StoragePlace } from './storage-places.ts'

export type Facts = {
  readonly dataDir: string
  /** The state of this host's peer, with its answers if it runs. `new` means that the host belongs to no mesh yet. */
  readonly peer: 'new' | 'stopped' | { readonly status: StatusView; readonly dialBacks: readonly DialBack[] }
  /** Why the data folder counts as locked or not mounted, if it does. */
  readonly absence?: Absence | undefined
  /** The data folder, its `disks/`, each pool and the swap, with their encryption. The data folder comes first. */
  readonly places: readonly StoragePlace[]
  /** Whether the site of this host is limited, which suggests that the host could be stolen. */
  readonly isLimited?: boolean | undefined
  /** This host may have a join token. Until it is admitted, its peer opens no control socket, so it looks stopped. */
  readonly mayBeJoining?: boolean
  /** The names of the sites with peers that are admins of the mesh. */
  readonly trustedSites?: readonly string[] | undefined
  readonly office?: OfficeFacts | undefined
  readonly webTrials?: readonly WebTrial[]
  readonly missingTools: readonly { readonly tool: string; readonly package: string }[]
  readonly missingForCopies: Facts['missingTools']
  readonly qemu: string
  /** Why the installed QEMU is too old, if it is. */
  readonly tooOld?: string | undefined
  readonly uefi: boolean
  readonly isArm64?: boolean
  readonly lacksTpm?: boolean
  /** Whether the UEFI firmware has only Microsoft's older Secure Boot certificates. */
  readonly hasOldKeys?: boolean
  /** Why this host cannot run containers, and how to fix that. */
  readonly whyNoContainers?: string | undefined
  /** The missing packages that importing container images needs. */
  readonly missingConverters?: readonly string[]
  readonly hasGuestfish: boolean
  /**
   * The accelerator that VMs use. `why` says why KVM is not used. It is empty with KVM, and if the configuration
   * chooses `none`.
   */
  readonly accelerator: { readonly name: string; readonly why: string; readonly isWitness?: boolean }
  /**
   * The reasons why a newly started QEMU would keep running as root. Undefined if this was not tested, because the test
   * needs root and QEMU.
   */
  readonly whyRoot: readonly string[] | undefined
  /** How the host can keep guests behind NAT from its loopback. Absent unless the command runs as the peer's user. */
  readonly nat?: Means | undefined
  readonly folders?: readonly {
    readonly name: string
    readonly path: string
    readonly isMissing: boolean
  }[]
  /**
   * The host's bridges. `wanted` are those in the configuration. `denied` are those that exist but that guests may not
   * join.
   */
  readonly bridges: {
    readonly stranded?: readonly (readonly [bridge: string, vlan: number])[]
    readonly wanted: readonly string[]
    readonly found: readonly string[]
    readonly denied: readonly string[]
  }
  /** The USB and PCI devices that the configuration names. `why` says why no guest can use a device, or is empty. */
  readonly devices?: readonly Readonly<
    Record<'name' | 'address' | 'why' | 'next', string> & { isUnplugged: boolean }
  >[]
  /** The ports that the peer needs, each with the configuration key that sets it. */
  readonly ports: readonly { readonly port: number; readonly key: string; readonly isTaken: boolean }[]
  /** Whether the clock is synchronised, or undefined if the host cannot tell. */
  readonly isClockSynchronised: boolean | undefined
  readonly disk: {
    readonly totalBytes: number
    readonly freeBytes: number
    readonly isMemory: boolean
    readonly lacksInodes?: boolean
  }
  /** The DNS names that this host has to resolve. */
  readonly names: readonly { readonly name: string; readonly of: string; readonly isResolved: boolean }[]
  /** The driver programs that the configuration names. */
  readonly programs?: readonly { readonly runtime: string; readonly lacks: string | null | undefined }[]
  /** The facts about networks, or undefined if networks do not concern this host. */
  readonly networks?: NetworkFacts | undefined
}

type NetworkFacts = {
  /** Whether this host runs a router for one of Godwit's networks, or should run one. */
  readonly isUsed: boolean
  readonly fault?: RouterFault | undefined
  /** The missing requirements of networks: `root` for root privileges, or names of packages. */
  readonly lacks: readonly string[]
  readonly overlaps: readonly string[]
  /** The firewalls that drop packets of networks, or undefined if the rules cannot be read. */
  readonly firewalls: readonly Firewall[] | undefined
  /**
   * The number of packets dropped between host interfaces that did not forward before Godwit enabled forwarding for
   * networks.
   */
  readonly dropped?: number
}

type Check = {
  readonly name: string
  /** A phrase for the manual that says what the check examines. */
  readonly looksAt: string
  readonly judge: (facts: Facts) => readonly Found[]
}

/** The number of trusted sites from which the check warns. Fewer sites usually all belong to one person. */
const MANY_SITES = 5
/** Less free disk space than this is a problem. Images are refused at 2 %, but running VMs keep writing. */
const FREE_SHARE_MIN = 0.05
const FREE_SHARE_LOW = 0.15

/** The advice for each reason that the probe gives for not using KVM (node/drivers/qemu/probe.ts). */
const KVM_NEXT: readonly (readonly [why: RegExp, next: string])[] = [
  [/configuration/, 'driver: auto in the configuration'],
  [/does not run/, 'if this host is a VM itself: correct nested virtualisation on its own host'],
  [/EACCES|EPERM/, 'run the peer as root, or add its user to the group kvm: usermod -aG kvm USER'],
  [
    /ENOENT|ENXIO|ENODEV/,
    'switch on VT-x or AMD-V in the setup of the machine; if this is a VM itself, nested virtualisation on its host',
  ],
]

/** The advice for each reason why QEMU runs as root (node/drivers/qemu/launch.ts, confinement.ts). The first match wins. */
const ROOT_NEXT: readonly (readonly [why: RegExp, next: string])[] = [
  [/earlier version/, ''],
  [/needs Perl/, 'apt-get install perl-base'],
  [
    /files cannot be given/,
    'a data folder on a file system with owners and hard links, such as ext4 or XFS; NFS needs no_root_squash',
  ],
  [
    /unshare failed|propagation|: mount: /,
    'let the peer make mount namespaces: in a container it needs CAP_SYS_ADMIN, and a profile that allows mounts',
  ],
  [
    /: setpriv: .*(set\w*[ug]id|setgroups|capabilit|bounding)/,
    'let the peer change to the user ids 1879048192 to 2013265919: in a container, map them and allow CAP_SETUID, CAP_SETGID and CAP_SETPCAP',
  ],
  [/cannot run/, 'let all users read and run that program and its libraries: chmod o+rx'],
]
const rootNext = (why: string): string =>
  ROOT_NEXT.find(([reason]) => reason.test(why))?.[1] ?? 'journalctl -u godwit'

export const CHECKS: readonly Check[] = [
  {
    name: 'peer',
    looksAt: 'whether the peer of this host runs, and is ready',
    judge({ absence, dataDir, mayBeJoining, peer }) {
      if (absence !== undefined) {
        const failure = { code: 'DATA_ABSENT', ...absence } as const
        return [problem(describeFailure(failure), nextStep(failure) ?? '')]
      }
      if (peer === 'new') return [skipped(`${dataDir} belongs to no mesh yet`)]
      if (peer === 'stopped' && mayBeJoining)
        return [
          problem(
            'this host has a join token, and its peer waits to be admitted or does not run',
            'journalctl -u godwit says why; systemctl start godwit if it has ended',
          ),
        ]
      if (peer === 'stopped')
        return [
          problem(
            'the peer of this host does not run',
            'systemctl start godwit; journalctl -u godwit says why it has ended, or waits',
          ),
        ]
      const { name, ready, removed, site } = { ...peer.status, name: peer.status.peer }
      if (removed !== '')
        return [problem(`${name} was removed from its mesh ${removed}`, 'godwit join, with a new token')]
      if (!ready)
        return [warning(`${site}/${name} runs, and is not ready`, 'godwit status; godwit raft health')]
      return [ok(`${site}/${name} is ready`)]
    },
  },
  {
    name: 'trust',
    looksAt: 'whether the hosts of many sites can command all others',
    judge({ trustedSites: sites }) {
      if (sites === undefined) return [skipped('needs a running peer')]
      if (sites.length < MANY_SITES) return [ok(`trusted: ${listed(sites)}`)]
      const found = `${sites.length} sites are trusted: a host that is stolen at any of them commands all`
      return [warning(found, 'godwit site limit --all --except SITE --dry-run; keep three sites trusted')]
    },
  },
  {
    name: 'office',
    looksAt:
      'whether the other sites would find the mesh again after the loss of the trusted sites, or at a new address',
    judge: ({ office }) => (office === undefined ? [skipped('needs a running peer')] : judgeOffice(office)),
  },
  {
    name: 'qemu',
    looksAt: 'whether the programs that run VMs are installed, and new enough',
    judge({
      accelerator,
      hasGuestfish,
      isArm64,
      lacksTpm,
      missingConverters = [],
      missingForCopies,
      missingTools,
      qemu,
      hasOldKeys,
      tooOld,
      uefi,
    }) {
      if (accelerator.isWitness === true) return [skipped('a witness needs no QEMU')]
      const fault = accelerator.name === 'none' && accelerator.why === '' ? warning : problem
      const packages = [...new Set(missingTools.map((each) => each.package))]
      if (packages.length > 0) {
        const found = `missing: ${missingTools.map(({ tool }) => tool).join(', ')}`
        const next = `apt-get install ${packages.join(' ')}`
        return [fault(found, next)]
      }
      if (tooOld !== undefined)
        return [fault(tooOld, 'upgrade this host: Debian 12, Ubuntu 24.04 and Proxmox VE 8 have such a QEMU')]
      // These optional programs cause no warning when missing, because most hosts never need them.
      const tpm = lacksTpm === true ? '; VMs with a TPM need the package swtpm' : ''
      const images =
        missingConverters.length > 0 ? `; importing containers needs ${listed(missingConverters)}` : ''
      const files = hasGuestfish ? '' : '; `godwit vm files` needs the package guestfish'
      return [
        ok(qemu + files + tpm + images),
        ...(hasOldKeys
          ? [
              ok(
                "its firmware has Microsoft's certificates of 2011; VMs that get Secure Boot here also get those of 2023",
              ),
            ]
          : []),
        ...(uefi
          ? []
          : [
              warning(
                'no firmware for VMs with UEFI',
                `apt-get install ${isArm64 === true ? 'qemu-efi-aarch64' : 'ovmf'}`,
              ),
            ]),
        ...missingForCopies.map((each) =>
          warning(`synchronous copies need ${each.tool}`, `apt-get install ${each.package}`),
        ),
      ]
    },
  },
  {
    name: 'containers',
    looksAt: 'whether this host has the programs, devices and control groups that containers need',
    // Missing support for containers is no warning, because many hosts run only VMs.
    judge: ({ whyNoContainers: why }) => [why === undefined ? ok('runc can run containers') : skipped(why)],
  },
  {
    name: 'runtimes',
    looksAt: 'whether the driver programs of the configuration answer',
    judge: ({ programs = [] }) =>
      programs.length === 0
        ? [skipped('the configuration names no driver program')]
        : programs.map(({ lacks, runtime }) =>
            lacks ? problem(`${runtime}: ${lacks}`, 'godwit driver check PROGRAM') : ok(`${runtime} answers`),
          ),
  },
  {
    name: 'kvm',
    looksAt: 'whether VMs run with hardware virtualisation, by starting a tiny one',
    judge({ accelerator: { isWitness, name, why } }) {
      if (isWitness === true) return [skipped('a witness runs no VMs')]
      if (name === 'kvm') return [ok('VMs run with KVM')]
      if (name === 'none' && why === '')
        return [skipped('the configuration says driver: none, so no VM runs here')]
      const next = KVM_NEXT.find(([reason]) => reason.test(why))?.[1] ?? 'journalctl -u godwit; dmesg'
      if (name === 'none')
        return [problem(`no VM runs here: ${why}`, 'correct what the check qemu found, then check again')]
      return [warning(`VMs run without KVM, many times slower${why === '' ? '' : `: ${why}`}`, next)]
    },
  },
  {
    name: 'isolation',
    looksAt: 'whether QEMU can run without root, and whether that of each running VM does',
    judge({ peer, whyRoot }) {
      const guests = typeof peer === 'object' ? (peer.status.rootGuests ?? []) : []
      const rows = [
        ...[...Map.groupBy(guests, ({ why }) => why)].map(([why, all]) => {
          const names = all.map(({ name }) => name)
          const next = [rootNext(why), `godwit vm restart ${names.join(' ')}`].filter(Boolean)
          return warning(`QEMU runs as root for ${listed(names)}: ${why}`, next.join('; then '))
        }),
        ...(whyRoot ?? [])
          .filter((why) => !guests.some((guest) => guest.why === why))
          .map((why) => warning(`QEMU would run as root: ${why}`, rootNext(why))),
      ]
      if (rows.length > 0) return rows
      return [
        whyRoot === undefined
          ? skipped('the trial needs root, QEMU and a data folder that takes files')
          : ok('QEMU can run without root'),
      ]
    },
  },
  {
    name: 'loopback',
    looksAt: "whether guests behind NAT can be kept from the host's loopback, with nftables or passt",
    judge({ accelerator, nat }) {
      if (accelerator.name === 'none') return [skipped('no VM runs here')]
      if (nat === undefined) return [skipped("the trial needs the peer's user")]
      if (nat.whyNoRule === undefined) return [ok('nftables can keep guests behind NAT from it')]
      if (nat.passt !== undefined) return [ok('passt can keep VMs behind NAT from it')]
      const why = `this host takes no new guest behind NAT: ${nat.whyNoRule}; ${nat.whyNoPasst}`
      return [warning(why, 'apt-get install nftables, or passt for a peer without root')]
    },
  },
  {
    name: 'folders',
    looksAt: 'whether the folders for containers exist',
    judge({ folders = [] }) {
      const found = folders
        .filter(({ isMissing }) => isMissing)
        .map(({ name, path }) =>
          problem(
            `folder ${name}: there is no folder ${path}`,
            'mount or create it, or remove it from folders',
          ),
        )
      if (folders.length === 0) return [ok('the configuration names none')]
      return found.length > 0 ? found : [ok('they exist')]
    },
  },
  {
    name: 'bridges',
    looksAt: 'whether the bridges of the configuration exist, and guests may join them',
    judge({ bridges: { denied, found, stranded = [], wanted }, peer }) {
      const missing = wanted.filter((bridge) => !found.includes(bridge))
      const rows = [
        ...missing.map((bridge) =>
          problem(
            `there is no bridge ${bridge}`,
            `create it in the network configuration of this host, or remove it from bridges`,
          ),
        ),
        ...denied
          // A bridge that guests may not join is a problem only once the peer runs, because a peer that runs as root
          // allows its configured bridges at startup.
          .filter((bridge) => typeof peer === 'object' && wanted.includes(bridge))
          .map((bridge) =>
            problem(
              `guests may not join ${bridge}`,
              `add the line \`allow ${bridge}\` to /etc/qemu/bridge.conf`,
            ),
          ),
        ...stranded.map(([bridge, vlan]) =>
          warning(
            `on ${bridge} only guests are in VLAN ${vlan}, so they reach nothing else`,
            `bridge vlan add dev UPLINK vid ${vlan}`,
          ),
        ),
      ]
      if (rows.length > 0) return rows
      const usable = found.filter((bridge) => !denied.includes(bridge))
      if (usable.length > 0) return [ok(`guests may join ${usable.join(', ')}`)]
      const [first] = found
      const none = 'VMs have no bridge, only a network of their own behind this host'
      return [
        { ...ok(none), next: first === undefined ? '' : `to let them join ${first}: bridges: [${first}]` },
      ]
    },
  },
  {
    name: 'networks',
    looksAt:
      'in a mesh with networks: their programs, LANs that overlap them, and firewalls that drop their packets',
    judge({ networks }) {
      if (networks === undefined) return [skipped('needs a running peer of a host that can use a network')]
      const { dropped = 0, fault, firewalls, isUsed, lacks, overlaps } = networks
      const bad = isUsed ? problem : warning
      if (lacks.includes('root'))
        return [
          bad(
            'networks need a peer with the rights of root',
            'run the peer as root; in a container, with CAP_NET_ADMIN and CAP_SYS_ADMIN',
          ),
        ]
      if (lacks.length > 0)
        return [bad(`networks need ${lacks.join(', ')}`, `apt-get install ${lacks.join(' ')}`)]
      const found = [
        ...(fault === undefined
          ? []
          : [
              problem(
                `network ${fault.network}: ${fault.why}`,
                'repair that; the peer tries again by itself',
              ),
            ]),
        ...overlaps.map((why) =>
          warning(`this host ${why}`, 'it gets no VM of that network until its LAN has another subnet'),
        ),
        ...(dropped === 0
          ? []
          : [
              warning(
                `the table godwit-forwarding has dropped ${dropped} packets between devices of this host, which forwarded nothing before`,
                'if it is to route them: set net.ipv4.ip_forward=1 in /etc/sysctl.d, and reboot',
              ),
            ]),
        ...(firewalls?.map(({ drops, name, next }) => bad(`${name} drops ${drops}`, next)) ?? [
          skipped('only root can read the firewall'),
        ]),
      ]
      return found.length > 0
        ? found
        : [ok('their programs are installed, and no firewall drops their packets')]
    },
  },
  {
    name: 'devices',
    looksAt: 'whether guests can have the USB and PCI devices that the configuration names',
    judge: ({ devices = [] }) =>
      devices.length === 0
        ? [skipped('the configuration names no device')]
        : devices.map(({ address, isUnplugged, name, next, why }) =>
            why === ''
              ? ok(`${name} (${address}) is present`)
              : (isUnplugged ? warning : problem)(`${name} (${address}): ${why}`, next),
          ),
  },
  {
    name: 'ports',
    looksAt: 'whether the ports of the peer are free, or its own',
    judge({ peer, ports }) {
      const all = ports.map(({ port }) => port).join(', ')
      if (typeof peer === 'object') return [ok(`the peer has its ports: ${all}`)]
      const taken = ports.filter(({ isTaken }) => isTaken)
      if (taken.length === 0) return [ok(`free: ${all}`)]
      return taken.map(({ key, port }) =>
        problem(
          `another program listens on port ${port}`,
          `ss -ltnp 'sport = :${port}' names it; or change ${key}`,
        ),
      )
    },
  },
  {
    name: 'outside',
    looksAt: 'whether other peers can connect to this one; they try the addresses that it announces',
    judge({ peer }) {
      if (typeof peer === 'string') return [skipped('a peer must run for others to connect back')]
      const answers = peer.dialBacks.filter(({ reached }) => reached !== null)
      if (answers.length === 0) return [skipped('no other peer is connected that could connect back')]
      const [can, cannot] = [true, false].map((wanted) =>
        answers.filter(({ reached }) => reached === wanted).map((each) => `${each.site}/${each.peer}`),
      ) as [string[], string[]]
      if (cannot.length === 0) return [ok(`${can.join(', ')} can connect to this peer`)]
      const tried = answers[0]?.addresses.join(', ') ?? ''
      const next =
        'let them through the firewall, or forward the port and name the outer address in announce; until then other peers relay its data'
      return [
        warning(
          `${cannot.join(', ')} cannot connect to ${tried || 'this peer, which announces no address'}`,
          next,
        ),
      ]
    },
  },
  {
    name: 'https',
    looksAt:
      'whether the peers that have a `webSocket.url` can be reached there, through the proxy of this host',
    judge: ({ webTrials = [] }) => judgeWebAddresses(webTrials),
  },
  {
    name: 'mtu',
    looksAt: 'whether a path to another peer drops large packets',
    judge: ({ peer }) => judgePacketSizes(typeof peer === 'string' ? [] : peer.dialBacks),
  },
  {
    name: 'clock',
    looksAt: 'whether the clock agrees with other peers, or is synchronised',
    judge({ isClockSynchronised, peer }) {
      const ahead = typeof peer === 'object' ? peer.status.clockAheadMs : null
      const off = describeClock(ahead)
      const next = 'timedatectl set-ntp true'
      if (off !== undefined) return [problem(`the clock is ${off}`, next)]
      if (isClockSynchronised === false) return [warning('the clock is not synchronised', next)]
      if (ahead !== null) return [ok('the clock agrees with other peers')]
      return [
        isClockSynchronised === true
          ? ok('the clock is synchronised')
          : skipped('this host does not say whether its clock is synchronised'),
      ]
    },
  },
  {
    name: 'disk',
    looksAt: 'how much room the data folder has, and whether it outlives a reboot',
    judge({ absence, dataDir, disk: { freeBytes, isMemory, lacksInodes, totalBytes } }) {
      if (absence !== undefined) return [skipped(`${dataDir} is locked or not mounted`)]
      if (totalBytes === 0)
        return [problem(`the file system of ${dataDir} cannot be read`, `df -h ${dataDir}`)]
      const share = freeBytes / totalBytes
      const room = `${humanBytes(freeBytes)} of ${humanBytes(totalBytes)} are free for ${dataDir}`
      const next = 'godwit image prune --dry-run shows what can go; or another disk, with --data-dir'
      const rows = [
        share < FREE_SHARE_MIN
          ? problem(room, next)
          : share < FREE_SHARE_LOW
            ? warning(room, next)
            : ok(room),
      ]
      if (lacksInodes === true)
        rows.push(problem(`the file system of ${dataDir} has run out of inodes`, `df --inodes ${dataDir}`))
      if (isMemory)
        rows.push(
          problem(`${dataDir} is in memory, and lost at a reboot`, 'a folder on a disk, with --data-dir'),
        )
      return rows
    },
  },
  {
    name: 'encryption',
    looksAt: 'whether the data folder, its disks/, each pool and the swap lie on encrypted devices',
    judge({ isLimited, places }) {
      const named = (wanted: StoragePlace['is']): string =>
        places.flatMap(({ is, name }) => (is === wanted ? name : [])).join(', ')
      const encrypted = named('encrypted')
      const plain = named('plain')
      const rows = encrypted === '' ? [] : [ok(`encrypted: ${encrypted}`)]
      // Most hosts need no encryption. It is missed only at a limited site, and beside an encrypted data folder.
      const isMissed = isLimited === true || places[0]?.is === 'encrypted'
      const next =
        'a thief could read the data of VMs there; docs/guides/encryption.md shows how to encrypt it'
      if (plain !== '')
        rows.push(isMissed ? warning(`not encrypted: ${plain}`, next) : ok(`not encrypted: ${plain}`))
      for (const place of places)
        if (place.is === 'unknown')
          rows.push(skipped(`cannot tell whether ${place.name} is encrypted: ${place.why}`))
      return rows
    },
  },
  {
    name: 'names',
    looksAt: 'whether this host can resolve its own name, and the names in addresses of peers',
    judge({ names }) {
      const failed = names.filter(({ isResolved }) => !isResolved)
      if (failed.length === 0) return [ok(`resolved: ${names.map(({ name }) => name).join(', ')}`)]
      return failed.map(({ name, of }) =>
        of === ''
          ? warning(
              `this host cannot resolve its own name, ${name}`,
              `add the line \`127.0.1.1 ${name}\` to /etc/hosts`,
            )
          : problem(
              `${name}, an address of ${of}, cannot be resolved`,
              `getent hosts ${name}; resolvectl status shows the name servers`,
            ),
      )
    },
  },
  {
    name: 'loops',
    looksAt: 'the last failure of each background loop of the peer',
    judge({ peer }) {
      if (typeof peer !== 'object') return [skipped('no peer runs here')]
      const { cutOffFrom, loopFailures, stale } = peer.status
      if (loopFailures === undefined) return [skipped('this peer does not report its loops')]
      if (loopFailures.length === 0) return [ok('no background loop has failed')]
      return loopFailures.map(({ at, code, failing, loop, why }) => {
        const found = `${loop} failed at ${at}: ${why}`
        if (!failing) return ok(`${found}; that is over`)
        if (code === 'INTERNAL')
          return problem(found, 'report this bug, with its stack from journalctl -u godwit')
        if (stale || cutOffFrom.length > 0)
          return warning(found, 'godwit status shows which peers are unreachable; the loop retries by itself')
        return warning(
          found,
          'remove that cause, which godwit events may explain; the loop retries by itself',
        )
      })
    },
  },
]

export const findingsOf = (facts: Facts): Finding[] =>
  CHECKS.flatMap(({ judge, name }) => judge(facts).map((found) => ({ check: name, ...found })))
