/**
 * The configuration keys, one row each. Flags, help, `config show` and docs/reference/config.md are generated from this
 * table; config-schema.ts says which values are valid. This file imports no package, because every command loads it.
 */
import { join } from 'node:path'

/** The largest configuration file. A file with a few hundred labels takes 20 KiB. */
export const CONFIG_BYTES_MAX = 64 * 1024

type Row = {
  /** The key's name in the configuration file. A dot separates levels of nesting. */
  readonly key: string
  /** Whether a fleet of hosts may set the key. It may not set keys that name signers, programs, files or rights. */
  readonly byFleet?: boolean
  /** The environment variable, if it is not derived from the key. By default `http.certFile` has GODWIT_HTTP_CERT_FILE. */
  readonly env?: string
  /**
   * The flag without its leading dashes, if it is not derived from the key. By default `http.certFile` has
   * --http-cert-file.
   */
  readonly flag?: string
  /** How the text of a flag or variable is read; commas separate lists. */
  readonly kind: 'text' | 'path' | 'list' | 'number' | 'boolean' | 'labels' | 'limits'
  /** The help text. For a boolean key, it says what the peer does when the value is true. */
  readonly summary: string
  /** The default value, in words. */
  readonly otherwise: string
}

const ROWS = [
  {
    key: 'dataDir',
    kind: 'path',
    summary: 'data folder of this peer',
    otherwise: '/var/lib/godwit for root, ~/.local/share/godwit for others',
  },
  {
    key: 'markDir',
    kind: 'path',
    summary: 'folder of the mark that detects an old copy of dataDir; keep it out of backups of dataDir',
    otherwise: '/var/lib/godwit-marks for root, ~/.local/state/godwit/marks for others',
  },
  {
    key: 'joinDir',
    kind: 'path',
    summary:
      'folder with the files token and config.yaml, with which a peer that has no mesh joins at its start',
    otherwise: '/etc/godwit/join for root, ~/.config/godwit/join for others',
  },
  {
    key: 'socket',
    kind: 'path',
    summary: 'Unix socket for commands',
    otherwise: 'control.sock in dataDir',
  },
  {
    key: 'operatorGroup',
    kind: 'text',
    summary: 'Unix group, by name or number, whose members may use every command',
    otherwise: 'godwit, if the host has it and the peer runs as root',
  },
  {
    key: 'viewerGroup',
    kind: 'text',
    summary:
      'Unix group, by name or number, whose members may use commands that change nothing and show no secret',
    otherwise: 'none',
  },
  {
    key: 'viewerSocket',
    kind: 'path',
    summary: 'Unix socket for the commands of that group',
    otherwise: '/run/godwit/viewer.sock',
  },
  {
    key: 'guestAccess',
    kind: 'text',
    summary:
      'who may use exec, console, screen, logs and checks on the guests of this host, and move them to other sites: mesh, or site for its own site alone',
    otherwise: 'mesh',
  },
  {
    key: 'signers',
    kind: 'list',
    summary:
      'public keys (ssh-ed25519 ...), one of which must sign whatever changes this site or enters its guests from outside; the same on all its hosts',
    otherwise: 'none',
  },
  {
    key: 'upgrade.signers',
    kind: 'list',
    summary:
      'public keys (ssh-ed25519 ...), one of which must sign a revision of the fleet of hosts; each gives root on this host',
    otherwise: 'none: no fleet changes this host',
  },
  {
    key: 'upgrade.osCommand',
    kind: 'list',
    summary:
      'program that updates the operating system for the fleet of hosts, and its arguments; no shell runs',
    otherwise: 'none',
  },
  {
    key: 'name',
    kind: 'text',
    summary: 'name of this peer',
    otherwise: 'the host name',
  },
  {
    key: 'listen',
    byFleet: true,
    kind: 'list',
    summary: 'multiaddrs to listen on for other peers',
    otherwise: '/ip4/0.0.0.0/tcp/4710, and /ip6/::/tcp/4710 unless the kernel lacks IPv6',
  },
  {
    key: 'announce',
    byFleet: true,
    kind: 'list',
    summary: 'multiaddrs that other peers dial, if they differ from listen',
    otherwise: 'none',
  },
  {
    key: 'joinListen',
    byFleet: true,
    kind: 'list',
    summary: 'multiaddrs to listen on for new peers, while a join token is valid',
    otherwise: 'listen with the next port',
  },
  {
    key: 'bulkListen',
    byFleet: true,
    kind: 'list',
    summary: 'multiaddrs to listen on for bulk transfers, or off; if the port is in use, a free one is taken',
    otherwise: 'listen with the port after that',
  },
  {
    key: 'operatorListen',
    byFleet: true,
    kind: 'list',
    summary: 'multiaddrs to listen on for operators at other machines, while the mesh has any, or off',
    otherwise: 'listen with the port after that',
  },
  {
    key: 'webSocket.url',
    kind: 'text',
    summary: 'https://HOST[:PORT] at which sites that may only use HTTPS reach this peer, or off',
    otherwise: 'off',
  },
  {
    key: 'webSocket.listen',
    kind: 'text',
    summary: 'address:port to which that URL leads: plain HTTP from a reverse proxy, or HTTPS from peers',
    otherwise: '127.0.0.1:4715',
  },
  {
    key: 'copyPorts',
    byFleet: true,
    kind: 'text',
    summary:
      'TCP ports on which synchronous copies take writes, and guests arrive from hosts of the site: one port for each',
    otherwise: '4800-4999',
  },
  {
    key: 'tunnelPort',
    byFleet: true,
    kind: 'number',
    summary: 'UDP port of WireGuard, open while this host uses a network or relays for one',
    otherwise: '4714',
  },
  {
    key: 'mdns',
    byFleet: true,
    kind: 'boolean',
    summary: 'find peers on the LAN by multicast DNS',
    otherwise: 'true',
  },
  {
    key: 'http.listen',
    byFleet: true,
    flag: 'http',
    kind: 'text',
    summary: 'address:port of the status endpoint, or off',
    otherwise: '127.0.0.1:4780',
  },
  {
    key: 'http.tokens',
    kind: 'text',
    summary:
      'whether the status endpoint asks for a token of `godwit token create --role viewer`: required, or off',
    otherwise: 'required',
  },
  {
    key: 'http.hosts',
    byFleet: true,
    flag: 'http-host',
    kind: 'list',
    summary:
      'host names under which a proxy serves a status endpoint that is on loopback and asks for no token',
    otherwise: 'none',
  },
  {
    key: 'http.certFile',
    kind: 'path',
    summary: 'certificate of the status endpoint, with its chain, as PEM; it is read again when it changes',
    otherwise: 'none: plain HTTP',
  },
  {
    key: 'http.keyFile',
    kind: 'path',
    summary: 'private key of that certificate, as PEM',
    otherwise: 'the file of the certificate',
  },
  {
    key: 'capacity.cpus',
    byFleet: true,
    flag: 'cpus',
    kind: 'number',
    summary: 'virtual CPUs for VMs',
    otherwise: 'all of the host',
  },
  {
    key: 'capacity.memoryMiB',
    byFleet: true,
    flag: 'memory-mib',
    kind: 'number',
    summary: 'memory for VMs, in MiB',
    otherwise: 'all of the host',
  },
  {
    key: 'capacity.reservedMemoryMiB',
    byFleet: true,
    flag: 'reserved-memory-mib',
    kind: 'number',
    summary: 'part of capacity.memoryMiB that new and growing VMs leave to the host, in MiB',
    otherwise: 'a 16th, from 512 to 4096; 0 if capacity.memoryMiB is set',
  },
  {
    key: 'capacity.diskGiB',
    byFleet: true,
    flag: 'disk-gib',
    kind: 'number',
    summary: 'disk space for VMs, in GiB',
    otherwise: 'the size of the file system of dataDir',
  },
  {
    key: 'capacity.pools',
    byFleet: true,
    kind: 'labels',
    summary: 'disk space for VMs in pools, as name=size; a number alone is GiB',
    otherwise: 'the size of the file system of each',
  },
  {
    key: 'pools',
    flag: 'pool',
    kind: 'labels',
    summary: 'folders on other disks that a VM or the store may name, as name=path',
    otherwise: 'none: all is in dataDir',
  },
  {
    key: 'store.pool',
    kind: 'text',
    summary: 'the pool for the data of images, recovery points and replicas',
    otherwise: 'default, which is dataDir',
  },
  {
    key: 'store.quota',
    byFleet: true,
    kind: 'text',
    summary:
      'disk space for images and kept disks of moved VMs: 200GiB, 80% of the disk, or off; a number alone is a percentage; 2 % of the disk stay free in any case',
    otherwise: '90%',
  },
  {
    key: 'store.keyFiles',
    flag: 'store-key-file',
    kind: 'list',
    summary:
      'files of 32 random bytes: images are encrypted with the first, and read with any; plain as the first ends the encryption',
    otherwise: 'none: images are not encrypted',
  },
  {
    key: 'store.level',
    byFleet: true,
    kind: 'number',
    summary: 'zstd level of imported images, 1 to 19; levels above 9 take much more CPU for a few percent',
    otherwise: '3',
  },
  {
    key: 'store.mergeAfter',
    kind: 'text',
    summary:
      'how much a guest writes, at least, before that is merged into the base of its disk; a number alone is MiB. A value below the default also makes the peer look at its disks more often, in proportion',
    otherwise: '32MiB',
  },
  {
    key: 'store.mergeStep',
    kind: 'text',
    summary: 'how much a merge writes, at most, before it gives room back; a number alone is MiB',
    otherwise: '1GiB',
  },
  {
    key: 'labels',
    byFleet: true,
    flag: 'label',
    kind: 'labels',
    summary: 'labels of this host that a VM may require, as key=value',
    otherwise: 'none',
  },
  {
    key: 'raft.vote',
    byFleet: true,
    kind: 'boolean',
    summary: 'vote in Raft groups',
    otherwise: 'true',
  },
  {
    key: 'raft.uplink',
    byFleet: true,
    kind: 'text',
    summary: 'name of the uplink of this host; the voters behind one uplink never form a majority',
    otherwise: 'the uplink of its site',
  },
  {
    key: 'raft.levelMax',
    kind: 'number',
    summary:
      'highest feature level that the groups of this peer turn on; it keeps the way back to a version of that level',
    otherwise: 'that of this version',
  },
  {
    key: 'torrent.listen',
    byFleet: true,
    kind: 'text',
    summary: 'address:port for published images, or off',
    otherwise: 'off',
  },
  {
    key: 'transfer.limits',
    byFleet: true,
    env: 'GODWIT_BWLIMIT',
    flag: 'bwlimit',
    kind: 'limits',
    summary:
      'limits of bulk transfers: in the file a list of {rate or up and down, to, from, until, days}; as text, one rate for traffic to and from other sites',
    otherwise: 'none; other traffic goes first',
  },
  {
    key: 'transfer.timeZone',
    byFleet: true,
    env: 'GODWIT_TIME_ZONE',
    flag: 'time-zone',
    kind: 'text',
    summary: 'time zone of transfer.limits: Europe/Berlin',
    otherwise: 'the time zone of the host',
  },
  {
    key: 'transfer.yield',
    byFleet: true,
    env: 'GODWIT_YIELD',
    flag: 'yield',
    kind: 'boolean',
    summary: 'slow down bulk transfers to other sites when they delay Raft messages',
    otherwise: 'true',
  },
  {
    key: 'metered',
    byFleet: true,
    kind: 'boolean',
    summary:
      'treat the link of this site as paid by the byte: leave votes, relaying and copies to other sites',
    otherwise: 'false; always true with monthlyBudget',
  },
  {
    key: 'monthlyBudget',
    byFleet: true,
    kind: 'text',
    summary:
      'bytes that this site may send and receive in a month, after which bulk data waits: 2GB (1 GB = 1000 MB), or off',
    otherwise: 'off',
  },
  {
    key: 'billingDay',
    byFleet: true,
    kind: 'number',
    summary: 'day on which the month of monthlyBudget begins, at 00:00 UTC: 1 to 28',
    otherwise: '1',
  },
  {
    key: 'loopbackPorts',
    byFleet: true,
    kind: 'list',
    summary:
      "TCP and UDP ports of this host's loopback that all its guests behind NAT may reach, at their gateway",
    otherwise: 'none',
  },
  {
    key: 'bridges',
    byFleet: true,
    flag: 'bridge',
    kind: 'list',
    summary: 'bridges of this host that guests may join: a peer of root allows them in /etc/qemu/bridge.conf',
    otherwise: 'those that /etc/qemu/bridge.conf allows',
  },
  {
    key: 'folders',
    flag: 'host-folder',
    kind: 'labels',
    summary: 'folders of this host that its containers and VMs may mount, as name=path, or name=path:ro',
    otherwise: 'none',
  },
  {
    key: 'devices',
    flag: 'device',
    kind: 'labels',
    summary:
      'devices of this host that a VM or a container may ask for, as name=address; see `godwit device scan`',
    otherwise: 'none',
  },
  {
    key: 'offeredTo',
    kind: 'labels',
    summary:
      'the projects that may have a folder or a device, as name=project+project, or name=* for all; `lan` lists those whose operators may use the LAN',
    otherwise: 'the project default; the LAN only for the admins of trusted sites and of its own',
  },
  {
    key: 'lan.interface',
    byFleet: true,
    kind: 'text',
    summary: 'the bridge or wired NIC that `--nic lan` means on this host, or off',
    otherwise: 'auto: the one with the default route',
  },
  {
    key: 'lan.public',
    kind: 'boolean',
    summary: 'allow `--nic lan` although that NIC has a public address',
    otherwise: 'false',
  },
  {
    key: 'driver',
    kind: 'text',
    summary: 'hypervisor: auto, kvm, tcg or none',
    otherwise: 'auto: KVM if a test guest runs with it, else TCG',
  },
  {
    key: 'runtimes',
    flag: 'runtime',
    kind: 'labels',
    summary: 'driver programs that specs may name as their runtime, as name=/path/of/program',
    otherwise: 'none',
  },
  {
    key: 'witness',
    kind: 'boolean',
    summary: 'be a witness: vote in the site, and take no VM, copy or replica',
    otherwise: 'false',
  },
  {
    key: 'hostShutdown.seconds',
    byFleet: true,
    kind: 'number',
    summary: 'when the host goes down, time for its VMs to shut down, all together; 0: they are not asked',
    otherwise: '180',
  },
  {
    key: 'hostShutdown.kill',
    byFleet: true,
    kind: 'boolean',
    summary: 'kill VMs that still run after that; otherwise they run until the host ends their processes',
    otherwise: 'false',
  },
  {
    key: 'hostChecks',
    flag: 'host-check',
    kind: 'labels',
    summary:
      'Monitoring Plugins that check the hardware of this host, as name=program, or in the file with a list of arguments; no shell runs',
    otherwise: 'none',
  },
  {
    key: 'hostCheckSeconds',
    byFleet: true,
    kind: 'number',
    summary: 'pause between two runs of each of those',
    otherwise: '60',
  },
  {
    key: 'placement.command',
    kind: 'list',
    summary:
      'program that adds scores and vetoes to placement while this host leads its site, and its arguments: JSON on standard input and output; no shell runs',
    otherwise: 'none',
  },
  {
    key: 'alerts.webhook',
    byFleet: true,
    kind: 'text',
    summary:
      'URL to which alerts are posted as JSON, or off; other users of the host can read flags, so keep a secret one in the file',
    otherwise: 'off',
  },
  {
    key: 'alerts.slack',
    byFleet: true,
    kind: 'text',
    summary: 'URL of an incoming webhook of Slack, or off',
    otherwise: 'off',
  },
  {
    key: 'alerts.discord',
    byFleet: true,
    kind: 'text',
    summary: 'URL of a webhook of Discord, or off',
    otherwise: 'off',
  },
  {
    key: 'alerts.ntfy',
    byFleet: true,
    kind: 'text',
    summary: 'URL of a topic of ntfy, optionally with USER:PASSWORD@ or :TOKEN@ before the host, or off',
    otherwise: 'off',
  },
  {
    key: 'alerts.gotify',
    byFleet: true,
    kind: 'text',
    summary: 'URL of Gotify with the token of an application, https://HOST/message?token=TOKEN, or off',
    otherwise: 'off',
  },
  {
    key: 'alerts.mailTo',
    byFleet: true,
    kind: 'list',
    summary: 'mail addresses that get alerts',
    otherwise: 'none',
  },
  {
    key: 'alerts.mailServer',
    byFleet: true,
    kind: 'text',
    summary:
      'mail server, as smtp://[USER:PASSWORD@]HOST[:PORT], optionally with ?starttls=on or off, or as smtps://',
    otherwise: 'smtp://localhost',
  },
  {
    key: 'alerts.mailFrom',
    byFleet: true,
    kind: 'text',
    summary: 'sender of those mails',
    otherwise: 'the user of the mail server if that is an address, else godwit@ and the host name',
  },
  {
    key: 'alerts.syslog',
    byFleet: true,
    kind: 'text',
    summary:
      'syslog that gets alerts: /dev/log, tcp://HOST[:PORT], tls://HOST[:PORT], udp://HOST[:PORT], or off',
    otherwise: 'off',
  },
  {
    key: 'alerts.command',
    kind: 'list',
    summary:
      'program that gets alerts, and its arguments: the text in GODWIT_ALERT_TEXT, all of it as JSON on standard input; no shell runs',
    otherwise: 'none',
  },
  {
    key: 'alerts.diskFullDays',
    byFleet: true,
    kind: 'number',
    summary: 'alert when a disk will be full within so many days by its trend; 0: never',
    otherwise: '3',
  },
  {
    key: 'alerts.vmStarts',
    byFleet: true,
    kind: 'number',
    summary: 'alert when a VM was started so often within an hour; 0: never',
    otherwise: '3',
  },
  {
    key: 'alerts.lostMinutes',
    byFleet: true,
    kind: 'number',
    summary: 'alert when a peer, or another site, has not answered for so long; 0: never',
    otherwise: '5',
  },
  {
    key: 'alerts.clockMinutes',
    byFleet: true,
    kind: 'number',
    summary: 'alert when the clock of a host differs so much from most others; 0: never',
    otherwise: '2',
  },
  {
    key: 'sleep.command',
    kind: 'list',
    summary: 'program that suspends this host or powers it off, and its arguments; no shell runs',
    otherwise: 'none: this host never sleeps',
  },
  {
    key: 'sleep.interface',
    byFleet: true,
    kind: 'text',
    summary: 'network interface by which Wake-on-LAN reaches this host, or off',
    otherwise: 'auto: the one on the network of the other peers of its site',
  },
  {
    key: 'sleep.wakeCommand',
    kind: 'list',
    summary:
      'program that switches on another host of this site, and its arguments: its name is in GODWIT_WAKE_PEER; no shell runs',
    otherwise: 'none',
  },
  {
    key: 'sleep.timeoutSeconds',
    byFleet: true,
    kind: 'number',
    summary: 'how long this host may take to go to sleep, and to answer after a wake',
    otherwise: '300',
  },
  {
    key: 'traces.endpoint',
    byFleet: true,
    kind: 'text',
    summary:
      'URL of an OpenTelemetry collector (OTLP over HTTP) that gets jobs and rollouts as traces, or off',
    otherwise: 'off',
  },
  {
    key: 'traces.headers',
    byFleet: true,
    kind: 'list',
    summary: 'headers for that collector, as NAME=VALUE; keep a secret one in the file',
    otherwise: 'none',
  },
  {
    key: 'log.level',
    byFleet: true,
    kind: 'text',
    summary: 'detail of the log: debug, info, warn or error',
    otherwise: 'info',
  },
] as const satisfies readonly Row[]

export type Key = (typeof ROWS)[number]['key']
export type ConfigKey = Required<Row> & { readonly key: Key }

/** Converts a key to the name of its flag, such as `cacheMiB` to `cache-mib`. */
export const flagOf = (key: string): string =>
  key.replaceAll(/[KMG]iB|[A-Z]/g, (part) => `-${part.toLowerCase()}`).replaceAll('.', '-')

export const CONFIG_KEYS: readonly ConfigKey[] = ROWS.map((row) => {
  const flag = flagOf(row.key)
  return { byFleet: false, flag, env: `GODWIT_${flag.toUpperCase().replaceAll('-', '_')}`, ...row }
})

/** Nests values by their dotted keys, as the file does: `http.listen` becomes `listen` in `http`. */
export function nested<T>(values: Iterable<readonly [string, T]>): Record<string, T | Record<string, T>> {
  const file: Record<string, T | Record<string, T>> = {}
  for (const [key, value] of values) {
    const [outer = '', inner] = key.split('.')
    file[outer] = inner === undefined ? value : { ...(file[outer] as object | undefined), [inner]: value }
  }
  return file
}

/** Values by the name of their flag. */
export type Flags = Readonly<Record<string, string | readonly string[] | boolean | undefined>>
export type Environment = Readonly<Record<string, string | undefined>>

export function defaultDataDir(env: Environment, root: boolean): string {
  if (root) return '/var/lib/godwit'
  return join(env['XDG_DATA_HOME'] ?? join(home(env), '.local', 'share'), 'godwit')
}

/**
 * Returns the default folder of the mark, the file that reveals a restored or copied data folder. It is outside the
 * data folder, so that a copy of the data folder does not include the mark.
 */
export function defaultMarkDir(env: Environment, root: boolean): string {
  if (root) return '/var/lib/godwit-marks'
  return join(env['XDG_STATE_HOME'] ?? join(home(env), '.local', 'state'), 'godwit', 'marks')
}

/** Returns the path of the configuration file that is read if it exists and no other file is given. */
export function defaultConfigFile(env: Environment, root: boolean): string {
  if (root) return '/etc/godwit/config.yaml'
  return join(env['XDG_CONFIG_HOME'] ?? join(home(env), '.config'), 'godwit', 'config.yaml')
}

/** The offset of the default port for operators from the port for peers. */
export const OPERATOR_PORT_ABOVE = 3
export const SOCKET_NAME = 'control.sock'
/**
 * The default socket for viewers. It is outside the data folder, which only one Unix group can enter: the operators'
 * group.
 */
export const VIEWER_SOCKET = '/run/godwit/viewer.sock'

/** Expands a leading ~ or $HOME. No shell does that in a file, in a variable of systemd, or after the = of an option. */
export const withHome = (path: string, env: Environment): string =>
  path.replace(/^(~|\$HOME|\$\{HOME\})(?=\/|$)/, () => home(env))

/** Returns the home folder. node/main.ts makes sure that HOME is set. */
const home = (env: Environment): string => env['HOME'] ?? '/'
