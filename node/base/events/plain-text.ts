/**
 * Words events for a terminal and for the status page. A journal names a request as peers do, as in `vm.user-data web
 * by hill/mast`. Scripts read that text, and older peers write it, so it is translated only where a person sees it.
 */

/** A request named NOUN.VERB or NOUN-VERB with one of these verbs needs no row in `REQUESTS`. */
const REGULAR =
  /^([a-z-]+)[.-](add|apply|cancel|copy|create|delete|export|label|limit|list|move|pause|pin|protect|publish|purge|recover|remove|rename|reset|restart|restore|resume|revoke|set|show|start|stop|undelete|wake)$/

/** What each request asks for. `$` stands for its subject. */
const REQUESTS: Readonly<Record<string, string>> = {
  'vm.user-data': 'read the user data of $',
  'vm.set-user-data': 'change the user data of $',
  'vm.compare-variables': 'compare the variables of $',
  'vm.create-here': 'create a VM',
  'vm.create-from': 'create a VM from a recovery point',
  'vm.rehearse': 'try out a move of $',
  'vm.plug': 'change the running guest of $',
  'vm.seal': 'seal secrets for $',
  'vm.console': 'open the console of $',
  'vm.screen': 'open the screen of $',
  'vm.exec': 'run a command in $',
  'vm.cp': 'copy files from or to $',
  'vm.forward': 'connect to a port of $',
  'vm.files': 'read files of $',
  'vm.snapshot': 'take a snapshot of $',
  'vm-want': 'start or stop $',
  'vm-spec': 'change $',
  'vm-addresses': 'change the addresses of $',
  'point.read': 'read a recovery point of $',
  'point.delete': 'delete a recovery point of $',
  'origin-withdraw': 'give up the restore of $',
  'kept.delete': 'delete the kept disks of $',
  'backup.capture': 'read $ for a backup',
  'backup.revive': 'bring a VM back from a backup',
  'backup.revive-volume': 'bring a volume back from a backup',
  'secrets.share': 'share the secrets of $',
  'secrets.hand-over': 'hand over the secrets of $',
  'failover.run': 'take $ over',
  'failover.recover': "recover the site's log for a failover",
  'site.recover.mesh': 'continue the mesh without a lost site',
  'site-return': 'let a site hold replicas of the VMs that have left it',
  'recovery.mesh': "recover the mesh's log after the loss of a site",
  'recovery.take': 'take over a VM of a lost site',
  'spare.recover': "recover the site's log for a spare host",
  'backup.share': 'share a repository of backups with this host',
  'escrow.set': 'name the sites that may have the secrets of the site',
  'site-share': 'name the sites that may have the secrets of the site',
  'site-escrow': 'name the sites that may have the secrets of a site',
  'assets-left': 'record what has not followed the VMs of a lost host',
  'spare-end': 'end the replacement of a host',
  invite: 'admit a VM from another site',
  'move.permit': 'permit a move',
  'move.reserve': 'reserve room for a move',
  'move-wish': 'pass a command on to $, which is moving',
  'plan.store': 'store a plan of moves',
  'balance.start': 'rebalance the site',
  'policy.rollback': "roll back the site's policy",
  'site-policy': "change the site's policy",
  'owner-key.set': "name the owner's key of the site",
  'site-owner': "name the owner's key of the site",
  'site-restore': 'change the state of the restore of the site',
  'network-restore': 'restore network $',
  'site.witness': "change the site's witness",
  'site-witness': "change the site's witness",
  'site-grant': "change a site's rights",
  'site-overdraw': 'change how long a site may exceed its budget',
  'site-give-up': 'give up a lost site',
  'peer-drain': 'begin or end the drain of $',
  'peer.sleep': 'put $ to sleep',
  'sleep-order': 'put a host to sleep',
  'sleep-cancel': 'keep a host awake',
  'raft.transfer': 'change the leader of a group',
  'signature.present': 'accept a signature',
  'image-name': 'name an image',
  'image-unpin': 'end the pin of an image on several hosts',
  'image-keepers': 'choose the hosts that keep an image',
  'image-damaged': 'report a damaged copy of an image',
  'image.copies.set': 'pin an image on several hosts',
  'fleet.order': 'change a fleet at this site',
  'fleet-keepers': "choose the hosts that keep a fleet's images",
  'fleet-step': 'change the course of a rollout',
  'queue-drop': 'cancel a queued command',
  'address-issue': 'issue a network address',
  'addresses-release': 'release network addresses',
  'way-open': 'open access to a network',
  'way-close': 'close access to a network',
  'rule-default': "change a network's default rule",
}

/** Says what a request asks for. A test checks that every request that is journaled without a refusal is known. */
export function purposeOf(request: string, subject = ''): string | undefined {
  if (Object.hasOwn(REQUESTS, request))
    return REQUESTS[request]?.replace('$', () => subject || (request.startsWith('peer') ? 'a host' : 'a VM'))
  const [, kind, verb] = REGULAR.exec(request) ?? []
  if (kind === undefined) return undefined
  const noun = kind === 'vm' ? 'VM' : spaced(kind)
  const object = subject === '' ? `${/^[aeio]/.test(noun) ? 'an' : 'a'} ${noun}` : `${noun} ${subject}`
  return `${verb === 'set' ? 'change' : verb} ${object}`
}

/** The texts that node/api/permission-check.ts and node/api/signers/border.ts write. */
const ASKED = /^(\S+) (?:signed (?=by SHA256:)|(\S+) )?by ([^\s,;]+)(.*)$/s

export function plainText({ code, text }: { readonly code: string; readonly text: string }): string {
  // The text of a job begins with its kind, such as `image-import`.
  if (code === 'job-ended' || code === 'job-failed') return text.replace(/^\S+/, spaced)
  const [, request, subject, asker = '', rest] = (code === 'peer-request' && ASKED.exec(text)) || []
  if (request === undefined) return text
  const purpose = purposeOf(request, subject) ?? `use "${spaced(request)}"${subject ? ` on ${subject}` : ''}`
  return `${asker.startsWith('SHA256:') ? `signer ${asker}` : asker} asked to ${purpose}${rest}`
}

const spaced = (name: string): string => name.replaceAll(/[.-]/g, ' ')
