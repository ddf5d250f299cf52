/** `godwit recovery-key` names the key that lets a new machine take over a lost office, and `godwit recover` uses it. */
import { GodwitError } from '../../../protocols/errors.ts'
import { must } from '../../../protocols/outcome.ts'
import { many } from '../../../protocols/wording/plural.ts'
import { listed } from '../../base/text.ts'
import type { Succession } from '../../cluster/data-folder/successor/first-logs.ts'
import { type Command, instead } from '../command.ts'
import { CONFIG_OPTIONS } from '../config-options.ts'
import { unless, usage } from '../failures.ts'
import { confirmed, DRY_RUN, isAtTerminal } from '../input/confirmation.ts'
import type { Session } from '../session.ts'
import { checkName } from './credentials.ts'
import { nameNextStep, NEW_FOLDER } from './hosts/join.ts'
import type { Answer } from '../../rpc/operations.ts'
import { view } from '../columns/column.ts'

export const RECOVERY_KEY_COMMANDS: readonly Command[] = [
  {
    name: 'recovery-key create',
    summary: 'Make a key with which a new machine can take over from a lost office',
    about:
      'Keep the file in a safe, away from the office, and delete it here. Whoever has the key and the address of a lost trusted ' +
      'host can take over the mesh. The key replaces an earlier one.',
    arguments: [
      { name: 'file', summary: 'a new file for the key; FILE.pub gets the public key', file: 'written' },
    ],
    destroys: { what: 'the recovery key that the mesh has, if any' },
    examples: [['recovery-key create recovery.key', 'after a fire: godwit recover --key recovery.key']],
    ending: instead<Answer<'recovery-key.set'>>(
      ({ fingerprint }) => `the mesh names the recovery key ${fingerprint}`,
    ),
    timeout: '30s',
    async run(session) {
      const { createKey } = await import('../credentials/signing-key.ts')
      const file = session.word('file')
      if (!(await mayReplace(session, 'recovery-key create'))) return 1
      // A key of zeros rehearses the change, so that a refusal leaves no file behind.
      await session.get('recovery-key.set', {
        key: `AAAAC3NzaC1lZDI1NTE5AAAAI${'A'.repeat(43)}`,
        dryRun: true,
      })
      const [, key] = createKey(session.io, file).key.split(' ')
      await session.print('recovery-key', 'recovery-key.set', { key }).catch((error: unknown) => {
        session.note(`the key is in ${file}; to repeat the rest: godwit recovery-key set ${file}.pub`)
        throw error
      })
      session.noteLast(`put ${file} into a safe, and delete it here`)
      return 0
    },
  },
  {
    name: 'recovery-key set',
    summary: 'Name an existing Ed25519 key as the recovery key',
    about:
      'Only the public key is needed, so the private key never has to be on a host. The key replaces an earlier one.',
    arguments: [{ name: 'file', summary: 'a key of OpenSSH or of godwit signer create', file: 'read' }],
    options: [DRY_RUN],
    destroys: { what: 'the recovery key that the mesh has, if it is another' },
    examples: [['recovery-key set safe.pub', 'with a key from ssh-keygen -t ed25519']],
    ending: instead<Answer<'recovery-key.set'>>(
      ({ fingerprint }) => `the mesh names the recovery key ${fingerprint}`,
    ),
    timeout: '30s',
    async run(session) {
      const { keyInFile } = await import('../credentials/signing-key.ts')
      const { key } = keyInFile(session.io, session.word('file'))
      if (!(await mayReplace(session, 'recovery-key set', key))) return 1
      await session.print('recovery-key', 'recovery-key.set', { key, dryRun: session.has('dryRun') })
      return 0
    },
  },
  {
    name: 'recovery-key show',
    summary: 'Show the recovery key that the mesh names',
    examples: [['recovery-key show', 'compare the key with FILE.pub from your safe']],
    timeout: '10s',
    method: 'recovery-key.show',
    kind: 'recovery-key',
  },
  {
    name: 'recovery-key revoke',
    summary: 'End the recovery key, for example because it was stolen',
    about: 'A site that is cut off obeys the key until it has heard of this command.',
    options: [DRY_RUN],
    destroys: { what: 'the recovery key' },
    examples: [['recovery-key revoke --yes', 'then make another: godwit recovery-key create FILE']],
    ending: instead<Answer<'recovery-key.revoke'>>(
      ({ fingerprint }) => `the recovery key ${fingerprint} was revoked`,
    ),
    timeout: '30s',
    async run(session) {
      const { fingerprint } = await session.get('recovery-key.show')
      if (!(await confirmed(session, 'recovery-key revoke', `End the recovery key ${fingerprint}?`))) return 1
      await session.print('recovery-key', 'recovery-key.revoke', { dryRun: session.has('dryRun') })
      return 0
    },
  },
]

/** Asks for confirmation if the mesh names another key than `key`, because that key stops working. */
async function mayReplace(session: Session, command: string, key = ''): Promise<boolean> {
  const named = await unless(['NOT_FOUND'], session.get('recovery-key.show'))
  if (named === undefined || named.key === `ssh-ed25519 ${key}`) return true
  return confirmed(
    session,
    command,
    `Replace the recovery key ${named.fingerprint}, which then stops working?`,
  )
}

export const RECOVER: Command = {
  name: 'recover',
  group: 'Hosts and sites',
  worksOn: NEW_FOLDER,
  summary: 'Take over the mesh on a new machine, after all trusted hosts were lost',
  about:
    'The machine needs the address or DNS name of a lost trusted host, because the other sites keep calling there. They send ' +
    'their logs, and you confirm the peers and rights in them. Prepares the data folder and exits; `godwit up` runs the peer.',
  options: [
    { flags: '--site <name>', summary: 'the lost site; this peer replaces its hosts' },
    { flags: '--key <file>', summary: 'the key of godwit recovery-key create', file: 'read' },
    { flags: '--from <peer>', summary: "take this caller's log; default: the log that most sites have" },
    { flags: '--limit <site>', summary: 'take all rights at other sites away from this site', repeat: true },
    { flags: '--without <name>', summary: 'remove this operator, or this peer, as SITE/NAME', repeat: true },
    DRY_RUN,
    ...CONFIG_OPTIONS,
  ],
  destroys: { what: 'what only the lost office has recorded' },
  examples: [
    ['recover --site office --key recovery.key', 'wait for the shops, and show what they know'],
    ['recover --site office --key recovery.key --without market/stall', 'also remove a stolen host'],
  ],
  ending: instead<{ peer: string; site: string }>(
    ({ peer, site }) => `${site}/${peer} has taken over the mesh; the other sites follow once it runs`,
  ),
  timeout: '60s',
  async run(session) {
    const siteName = session.text('site') ?? usage('--site is missing: the name of the lost site')
    checkName('--site', siteName)
    const file = session.text('key') ?? usage('--key is missing: the file of godwit recovery-key create')
    if (!session.has('yes') && !session.has('dryRun') && !isAtTerminal(session))
      usage(
        'recover needs --yes when it is not typed on a terminal',
        'the same command with --dry-run, then --yes',
      )
    const [read, { keyInFile, signWith }, { becomeSuccessor }] = await Promise.all([
      session.readConfig(),
      import('../credentials/signing-key.ts'),
      import('../../cluster/data-folder/successor/prepare.ts'),
    ])
    const key = keyInFile(session.io, file)
    // A key that cannot sign is refused now, and not once for each caller.
    await signWith(session.io, key, 'log', { mesh: '' })
    const corrections = {
      from: session.text('from'),
      limit: session.list('limit'),
      without: session.list('without'),
    }
    const begun = await becomeSuccessor(
      read.config,
      { siteName, key: key.key, ...corrections },
      {
        waitMs: session.timeoutOr(60_000),
        sign: (purpose, claim) => signWith(session.io, key, purpose, claim),
        progress: (callers) =>
          session.note(
            callers === 0
              ? 'waiting for the other sites, which call about twice a minute'
              : `${many(callers, 'peer')} called`,
          ),
        async confirm(view) {
          for (const line of describe(view)) session.note(line)
          if (session.has('dryRun')) await session.showItem('succession', view)
          const question =
            'Are these your hosts and rights, and is every other trusted host of this site lost?'
          return !session.has('dryRun') && confirmed(session, 'recover', question)
        },
      },
    )
    const view = must(begun)
    if (view === undefined) return session.has('dryRun') ? 0 : 1
    await session.showItem('succession', view)
    await nameNextStep(session, read)
    return 0
  },
}

/** Returns the lines that the owner reads before confirming. */
function describe({ facts, from, others, peer, queued, removed, silent, site, vms }: Succession): string[] {
  const indented = (lines: readonly string[], prefix = ''): string[] =>
    lines.map((line) => `  ${prefix}${line}`)
  return [
    `The log of ${listed(from)} says:`,
    ...indented(facts),
    ...others.flatMap(({ from: holders, has, lacks }) => [
      has.length + lacks.length === 0
        ? `The log of ${listed(holders)} differs in other records. To take it instead, add --from.`
        : `warning: the log of ${listed(holders)} disagrees. To take it instead, add --from.`,
      ...indented(has, 'it says: '),
      ...indented(lacks, 'it lacks: '),
    ]),
    ...(from.length === 1
      ? ['warning: no other peer confirms that log, so a thief of that host could have written it.']
      : []),
    ...(silent.length > 0 ? [`Not heard from: ${listed(silent)}. Each follows when it calls.`] : []),
    `${site}/${peer} becomes the only voter of the mesh. Removed: ${listed(removed) || 'nobody'}.`,
    vms === null
      ? `No trusted caller has the log of ${site}, so the site begins without VMs. Restore them from their backups.`
      : `Site ${site} had ${many(vms, 'VM')}. They stay down until you fail them over or restore them.`,
    `Open join tokens are revoked${queued > 0 ? `, and ${many(queued, 'queued command')} dropped` : ''}. VMs at other sites keep running.`,
  ]
}

export const PEER_ADDRESS: Command = {
  name: 'peer address',
  summary: 'Tell this peer the new address of a peer that it has lost',
  about:
    'Type it on one host of a site that cannot find the office any more. It works without a quorum. This peer keeps the address, ' +
    'and tries it beside those that the other peer publishes.',
  arguments: [
    {
      name: 'peer',
      summary: 'the peer that has a new address, or its site if that has one host',
      complete: 'peer',
    },
    {
      name: 'address',
      summary: "an IP address or DNS name; with :PORT if the peer's port has changed; or its webSocket.url",
    },
  ],
  options: [DRY_RUN],
  examples: [
    ['peer address quay 203.0.113.7', 'quay has a new address from its provider'],
    ['peer address quay office.example.com', 'with a DNS name, this is needed only once'],
  ],
  views: { 'peer-address': view<Answer<'peer.address'>>('peer', ['peer', 'address', 'answers']) },
  ending: instead<Answer<'peer.address'>>(({ address, answers, peer }) =>
    answers === 'successor'
      ? `the successor of ${peer} answers at ${address}, and has the recovery key`
      : `${peer} answers again; this peer also looks for it at ${address}`,
  ),
  timeout: '60s',
  async run(session) {
    const params = {
      name: session.word('peer'),
      address: session.word('address'),
      dryRun: session.has('dryRun'),
    }
    const answered = await session.ask('peer.address', params)
    const { address, answers, peer, wasConnected } = answered.value
    if (answers === 'nobody') throw new GodwitError({ code: 'ADDRESS_SILENT', peer, address })
    if (wasConnected === true)
      session.warn([`${peer} is connected already, so this address is stored for later, but was not tested`])
    await session.show('peer-address', answered)
    return 0
  },
}
