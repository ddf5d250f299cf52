/** Defines the problems of the peer that is asked: its membership in the mesh, its logs and its signers. */
import type { Clone } from '../../../../protocols/clones.ts'
import { listed } from '../../../base/text.ts'
import { describeClone } from '../../../observation/clone-text.ts'
import type { GroupView, PeerView } from '../../../rpc/views.ts'
import type { PeerName } from '../../../toolkit/lookup.ts'
import { forWriteFault, makeRoom } from './host-remedies.ts'
import { remedy } from './remedies.ts'
import { type Known, namesOf, placeOf, placesOf, row, sentence, thisPeer } from './row.ts'

export const PEER_ROWS = {
  'removed-peer': row<string>({
    level: 'act',
    of: ({ status }) => [status.removed].filter(Boolean),
    title: (_, { status }) => `${status.peer} was removed from the mesh`,
    text: ([why], known) => sentence(why, known),
    on: thisPeer,
    next: () => ['systemctl', 'stop', 'godwit'],
    does: () => 'stop it; after that it can join again with a new token',
  }),
  'refused-clone': row<PeerName>({
    level: 'act',
    of: ({ peers, refusers = [] }) => peers.filter(({ id }) => refusers.includes(id)),
    title: (_, { status }) => `This machine is refused as a clone of ${status.peer}`,
    text: (hosts) =>
      `Another machine with the same identity was known first at ${placesOf(hosts)}, and may run the same VMs. To use this machine as a host, install it anew and join with a token.`,
    next: () => ['systemctl', 'poweroff'],
    does: () => 'switch this machine off',
  }),
  'cloned-peer': row<PeerName & { readonly clone: Clone }>({
    level: 'act',
    isApart: true,
    of: ({ clones = [], peers }) =>
      clones.flatMap((clone) =>
        peers.filter(({ id }) => id === clone.peer).map((peer) => ({ ...peer, clone })),
      ),
    title: (hosts) => `Two machines act as ${placesOf(hosts)}`,
    text: ([{ clone }], { status }) =>
      `${describeClone(status.peer, clone)}. The clone may run the same VMs, so switch it off. To use it as a host, install it anew and join with a token.`,
    next: ([host]) => ['godwit', 'peer', 'show', placeOf(host)],
    does: () => 'see the addresses of the machine that is kept',
  }),
  'unconfirmed-recovery': row<NonNullable<Known['status']['unconfirmedRecovery']>>({
    level: 'act',
    of: ({ status }) => (status.unconfirmedRecovery ? [status.unconfirmedRecovery] : []),
    title: ([{ by }]) => `${by} has a recovered log of the mesh, which this peer does not follow`,
    text: ([{ by }]) =>
      `Whoever has recovered it would decide who may do what. If that was not you, remove the peer: godwit peer remove ${by} --stolen.`,
    on: thisPeer,
    next: ([{ generation }]) => ['godwit', 'raft', 'confirm', generation],
    does: () => 'follow it, only if you have made this recovery',
  }),
  'unconfirmed-host': row<PeerView>({
    level: 'act',
    of: ({ peers, unconfirmed }) =>
      peers.filter(({ id, self, state }) => !self && state === 'alive' && unconfirmed?.hosts.includes(id)),
    title: (hosts) => `The recovery of the mesh is not confirmed on ${placesOf(hosts)}`,
    text: () =>
      'A host with signers follows a recovery at another site only when you confirm it there. Until then it misses all changes to the mesh, and may run VMs that were recovered elsewhere.',
    on: ([host]) => host,
    next: (_, { unconfirmed }) => ['godwit', 'raft', 'confirm', unconfirmed?.generation ?? ''],
    does: () => 'let it follow, if you have made this recovery',
  }),
  'signers-differ': row<PeerName>({
    level: 'act',
    of: ({ signers = [] }) =>
      signers.flatMap(({ missingOn, site }) => missingOn.map((name) => ({ site, name }))),
    title: (hosts) => `The hosts of ${listed([...new Set(hosts.map(({ site }) => site))])} differ in signers`,
    text: (hosts) =>
      `A key is missing on ${listed([...new Set(hosts.map(placeOf))])}. Whatever one host lets in reaches its whole site, and a host without signers lets in everything.`,
    next: () => ['godwit', 'signer', 'list'],
    does: () => 'see the keys; name the same ones on each host, and restart its peer',
  }),
  'unaccepted-peer': row<PeerView>({
    level: 'act',
    of: ({ peers, status }) => peers.filter(({ site, unaccepted }) => unaccepted && site === status.site),
    title: (peers) => `No host of this site has admitted ${namesOf(peers)}`,
    text: () =>
      'The site names signers, so such a peer gets no vote, VM or secret. A host of your own has to join again, with a token that was made at this site.',
    on: thisPeer,
    next: ([peer]) => ['godwit', 'peer', 'remove', placeOf(peer), '--force'],
    does: () => 'remove it from the mesh',
  }),
  'old-data-folder': row<string>({
    level: 'act',
    of: ({ status: { folder } }) => (folder.state === 'mismatch' ? [folder.why] : []),
    title: (_, { status }) => `The data folder of ${status.peer} may be an old copy`,
    text: ([why], known) =>
      `${sentence(why, known)} Until it is replaced, this peer does not vote and starts no VM.`,
    on: thisPeer,
    next: () => ['godwit', 'peer', 'replace', '--dry-run'],
    does: () => 'see what a replacement changes, once the peer is stopped',
  }),
  'unwritable-log': row<GroupView>({
    level: 'act',
    of: ({ status }) => status.groups.filter(({ unwritable }) => unwritable !== ''),
    title: (_, { status }) => `${status.peer} cannot write to its disk`,
    text: ([{ unwritable }], known) =>
      `${sentence(unwritable, known)} VMs that run go on; this peer accepts no changes.`,
    ...remedy((_, known) => {
      const own = known.peers.find(({ self }) => self)
      return own?.writeFault
        ? forWriteFault(own)
        : makeRoom({ site: known.status.site, name: known.status.peer })
    }),
    isApart: false,
  }),
  'old-version': row<GroupView>({
    level: 'act',
    of: ({ status }) => status.groups.filter(({ halted }) => halted !== ''),
    title: (_, { status }) => `${status.peer} needs a newer godwit`,
    text: ([{ halted }], known) => sentence(halted, known),
    on: thisPeer,
    next: () => ['godwit', 'version'],
    does: () => 'see which one it has',
  }),
}
