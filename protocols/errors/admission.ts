/** The errors of joining and leaving a mesh, and of who may send it a request. */
import { row } from './row.ts'

export const ADMISSION_ERRORS = {
  /**
   * `expired` and `clock` are ISO 8601 times. They are set if this host found by its own clock that the token has
   * expired.
   */
  TOKEN_REFUSED: row<{
    why: 'malformed' | 'unknown' | 'used' | 'expired' | 'revoked' | 'site' | 'not-new'
    expired?: string | undefined
    clock?: string | undefined
    /** The site that the token is for. */
    site?: string
  }>({
    retry: false,
    exit: 3,
    say: ({ why, expired, clock, site }) =>
      `the join token was refused: ${why === 'site' && site !== undefined ? `it is for site ${site}` : (TOKEN_WHY[why] ?? why)}` +
      (clock === undefined ? '' : ` at ${expired}; the clock of this host shows ${clock}`),
    next: ({ why, site }) =>
      why === 'site' && site !== undefined
        ? `godwit join --site ${site}`
        : `godwit token create${why === 'not-new' ? ' --site SITE' : ''}, on a peer of the mesh`,
  }),
  /** A token for the new site `site` was requested without saying whether that site is trusted or limited. */
  TRUST_UNDECIDED: row<{ site: string }>({
    retry: false,
    exit: 2,
    say: (f) =>
      `site ${f.site} is new, so say whether it is trusted. With --trusted, root on its hosts can enter and delete the VMs of all ` +
      'sites. With --limited, it manages only itself, and cannot recover the VMs of a lost site',
    next: (f) => `godwit token create --site ${f.site} --limited, or --trusted`,
  }),
  /** `sites` lists the sites that the mesh has. */
  SITE_NEW: row<{ site: string; sites: string[] }>({
    retry: false,
    exit: 4,
    say: (f) => `the mesh has no site named ${f.site}; its sites are ${f.sites.join(', ')}`,
    next: () => 'godwit join --site NAME, with one of them',
  }),
  /**
   * `members` lists the site's peers, `holders` its removed peers that still have VMs, and `vms` the VMs that have
   * moved or are moving there.
   */
  SITE_IN_USE: row<{ site: string; members: string[]; holders: string[]; vms: string[] }>({
    retry: false,
    exit: 4,
    say: (f) => {
      const some = (names: readonly string[]): string => names.slice(0, 8).join(', ')
      const has = [
        f.members.length === 0 ? '' : `peers: ${some(f.members)}`,
        f.holders.length === 0 ? '' : `removed peers that still have VMs: ${some(f.holders)}`,
        f.vms.length === 0 ? '' : `VMs: ${some(f.vms)}`,
      ]
      return `site ${f.site} is not empty; it has ${has.filter(Boolean).join('; ')}`
    },
    next: (f) =>
      f.members.length > 0
        ? 'godwit peer remove PEER, for each of its peers'
        : `godwit site remove ${f.site} --force, if these VMs are lost for good`,
  }),
  /** `why` is `unknown` while the peer has not read the mesh's log. */
  VIEWER_REFUSED: row<{ why: 'missing' | 'invalid' | 'unknown' }>({
    retry: false,
    exit: 3,
    say: ({ why }) => VIEWER_WHY[why] ?? why,
    next: ({ why }) => (why === 'unknown' ? undefined : 'godwit token create --role viewer, on a peer'),
  }),
  /** The calling machine has not logged in as an operator, or was removed. */
  OPERATOR_UNKNOWN: row({
    retry: false,
    exit: 3,
    say: () =>
      'this machine is no operator of the mesh: it has not logged in, was removed, or its rights have ended',
    next: () =>
      'godwit login, with a token that a peer has made with: godwit token create --role operator --mesh',
  }),
  /** The server at an address has a key that is not in this machine's list of the mesh's peers. */
  PEER_STRANGE: row<{ address: string }>({
    retry: false,
    exit: 3,
    say: (f) =>
      `what answers at ${f.address} is not the peer that this machine knows there, and no other one of the mesh`,
    next: () => 'godwit --peer NAME, with a name as in godwit peer list',
  }),
  /** A viewer asked for an operation that needs an operator. `why` says why viewers may not use it. */
  ROLE_NEEDED: row<{ what: string; why: string }>({
    retry: false,
    exit: 3,
    say: (f) => `${f.what} is for operators, and you are a viewer: ${f.why}`,
    next: () => 'the same command as root, or as a member of the group of operators',
  }),
  /** The operation `what` accesses a guest, and `host` allows that only to its own site. */
  GUESTS_CLOSED: row<{ what: string; host: string; site: string }>({
    retry: false,
    exit: 3,
    say: (f) =>
      `${f.what} is refused: ${f.site}/${f.host} keeps other sites out of its guests (guestAccess: site in its configuration)`,
    next: (f) => `the same command on a peer of ${f.site}`,
  }),
  /**
   * `site` requires signed requests. `challenge` is the data that a command signs together with its request
   * (node/rpc/operations/signers.ts).
   */
  SIGNATURE_NEEDED: row<{
    what: string
    site: string
    why: 'unsigned' | 'stranger' | 'altered' | 'expired' | 'used' | 'inside'
    challenge?: unknown
  }>({
    retry: false,
    exit: 3,
    say: (f) =>
      `${f.what} is refused: site ${f.site} names signers, and ${
        {
          unsigned: 'none of them has signed it',
          stranger: 'the key that signed it is not among them',
          altered: 'the signature is for something else',
          expired: 'the signature has expired',
          used: 'the signature was used before',
          inside: 'takes this only from its own hosts',
        }[f.why] ?? f.why
      }`,
    next: (f) =>
      f.why === 'inside'
        ? `the same command on a host of ${f.site}`
        : `the same command with --sign-with KEYFILE; godwit signer list shows the keys of ${f.site}`,
  }),
  NOT_ADMITTED: row<{ peer: string }>({
    retry: false,
    exit: 3,
    say: (f) => `${f.peer} is not a peer of this mesh`,
    next: () => 'godwit token create, then godwit join on that peer',
  }),
  /**
   * A peer sent a request or proposal that it may not send. `allowed` is a key of ALLOWED. `isFinal`
   * means that the group's leader refused, and not a peer whose log may be behind.
   */
  FORBIDDEN: row<{ what: string; peer: string; allowed: string; isFinal?: boolean }>({
    retry: false,
    exit: 3,
    say: (f) => `${f.what} from ${f.peer} is refused: only ${ALLOWED[f.allowed] ?? f.allowed} may send it`,
    next: (f) => (f.allowed === 'destination' ? 'the same command on a peer of that site' : undefined),
  }),
  /** No peer has sent its log to `godwit recover`. `faults` says why the logs of callers were refused, if any have called. */
  NO_CALLER: row<{ afterMs: number; listen: string; faults: string }>({
    retry: true,
    exit: 5,
    say: (f) =>
      f.faults === ''
        ? `no peer has called ${f.listen} in ${Math.round(f.afterMs / 1_000)} s. Peers call only if their mesh names a recovery key and has no leader`
        : `no caller has sent a log that can be used: ${f.faults}`,
    next: (f) =>
      f.faults === ''
        ? "give this machine the lost host's address, DNS name or forwarded port. Otherwise, while this command waits, on one host of each site: godwit peer address LOST_HOST NEW_ADDRESS"
        : 'the key that godwit recovery-key show names at one of the sites',
  }),
  /** Nobody answers at the address that `peer address` has stored. */
  ADDRESS_SILENT: row<{ peer: string; address: string }>({
    retry: true,
    exit: 5,
    say: (f) =>
      `${f.peer} does not answer at ${f.address} yet; this peer has stored the address, and keeps trying it`,
    next: () =>
      'check the address, and that its port is forwarded; godwit peer list shows when the peer answers',
  }),
  /**
   * `by` is empty if the log does not name the remover. `at` is an ISO 8601 time, and `site` is this peer's former
   * site.
   */
  REMOVED: row<{ by: string; at: string; site: string; isReplaced?: boolean }>({
    retry: false,
    exit: 3,
    say: (f) =>
      `this peer was removed from the mesh${f.by === '' ? '' : ` by ${f.by}`} at ${f.at}; ${f.isReplaced === true ? 'a spare has its VMs, and their old disks stay here' : 'its VMs keep running'}`,
    next: (f) =>
      `systemctl stop godwit, then godwit join --site ${f.site} with a new token${f.isReplaced === true ? '' : ': its VMs stay'}`,
  }),
  PEER_IN_USE: row<{ peer: string; vms: string[]; next?: string }>({
    retry: false,
    exit: 4,
    say: (f) => `${f.peer} still has VMs: ${f.vms.slice(0, 8).join(', ')}`,
    next: (f) =>
      f.next ??
      `godwit peer drain ${f.peer} --move-vms; godwit peer remove ${f.peer} --force leaves them on it, also when it is lost for good`,
  }),
}

const TOKEN_WHY: Readonly<Record<string, string>> = {
  'not-new': 'it founds a limited site, and that site exists',
  malformed: 'it is malformed',
  unknown: 'the mesh does not know it',
  used: 'it was used already',
  expired: 'it has expired',
  revoked: 'it was revoked',
  site: 'it is for another site',
}

const VIEWER_WHY: Readonly<Record<string, string>> = {
  missing: 'the status endpoint needs a token',
  invalid: 'the token is unknown, has expired or was revoked',
  unknown: 'this peer does not know yet which tokens are valid',
}

/** Descriptions of the peers that may send a request or a proposal, for the message of FORBIDDEN. */
const ALLOWED: Readonly<Record<string, string>> = {
  site: 'peers of the same site',
  home: "peers of the VM's home site",
  destination: "peers of the VM's site",
  source: 'the host from which the VM came',
  host: "the VM's host",
  itself: 'the peer that it names',
  voter: 'voters of the group',
  leader: 'the leader of the group',
  copies: 'peers of the site, and peers that keep a copy of its log',
}
