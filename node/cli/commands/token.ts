/** Commands on tokens: for peers, for operators at other machines, and for the status endpoints. */
import { flagOf } from '../../base/config/config-keys.ts'
import { parseDuration } from '../../base/duration.ts'
import type { Answered } from '../../endpoints/control/client.ts'
import type { Rights } from '../../state/access/rights.ts'
import { below, type Command, instead } from '../command.ts'
import { envelopeOf, usage } from '../failures.ts'
import { asksOperator, confirmed, DRY_RUN, isYes, noteAssumedForce } from '../input/confirmation.ts'
import { EARLY, earlyOf, hintAtEarly } from './vms/early-flag.ts'
import type { Session } from '../session.ts'
import { FOR, lifetimeOf, SCOPE_FLAGS, scopeOf } from './scope-flags.ts'
import type { Answer } from '../../rpc/operations.ts'
import { many } from '../../base/phrases.ts'

/**
 * The timeout for creating the token of a spare machine that replaces a host. All peers are asked for the site's log
 * and for recovery points, and some may not answer.
 */
const SPARE_MS = 90_000

export const TOKEN_COMMANDS: readonly Command[] = [
  {
    name: 'token create',
    guesses: ['peer add'],
    summary: 'Create a token for a peer that joins, an operator at another machine, or a viewer',
    about:
      'Prints only the token to standard output, so you can redirect it. For a new site, say whether it is --trusted or --limited; at a ' +
      'terminal the command asks. A token without --site and without that choice joins any existing site, or founds a limited one.',
    options: [
      {
        flags: '--role <role>',
        summary:
          'peer: it admits one peer. The others admit one machine with that role in --project, --site or --mesh. Without these, viewer ' +
          'opens the status endpoints to browsers and programs',
        choices: ['peer', 'operator', 'viewer', 'admin'],
        otherwise: 'peer',
      },
      { flags: '--name <name>', summary: 'name of a token for a viewer, to tell it from others' },
      {
        flags: '--site <name>',
        summary: 'the peer joins this site only, or the role holds there only',
        complete: 'site',
      },
      { flags: '--limited', summary: 'a new site manages only itself, and cannot recover a lost site' },
      {
        flags: '--trusted',
        summary: 'root at a new site manages the whole mesh, and can recover a lost site',
      },
      {
        flags: '--sites <file>',
        summary: 'a token for each row of this CSV file, by its columns name and host; the sites are limited',
        file: 'read',
      },
      {
        flags: '--to <folder>',
        summary: 'with --sites: gets a folder with the file token for each row',
        file: 'written',
      },
      {
        flags: '--replaces <peer>',
        summary: 'the peer is a spare for this dead, removed or stolen host, and gets its name and its VMs',
        complete: 'peer',
      },
      { flags: '--force', summary: 'with --replaces: you know that the host is off, or reaches no client' },
      { ...EARLY, summary: 'with --replaces: the VMs start while the spare still downloads their disks' },
      { ...DRY_RUN, summary: 'with --replaces: only say what would be lost' },
      ...SCOPE_FLAGS,
      FOR,
      {
        flags: '--expiry <duration>',
        summary:
          'how long the token is valid; default: 3h, with --replaces 3d, with --sites 1y, for a viewer until it is revoked',
      },
    ],
    destroys: { what: 'with --replaces and --force, what only the lost host has' },
    examples: [
      ['token create', 'valid for any site, for three hours; a new site is limited'],
      ['token create --site shop-17 --limited', 'the new site commands only itself'],
      [
        'token create --site hill --trusted --expiry 10m > token',
        'hill manages all sites; valid for ten minutes',
      ],
      ['token create --sites shops.csv --to tokens', 'for hosts that join without a keyboard'],
      ['token create --replaces shop-17/quay --force > token', 'for the spare of a dead host'],
      [
        'token create --role operator --project retail --site hill > token',
        'for the VMs of one project at one site',
      ],
      [
        'token create --role viewer --name prometheus > token',
        'for /metrics and the status page of every peer',
      ],
    ],
    ending: {
      ...below<unknown[]>(({ length }) => `wrote ${many(length, 'token')}`),
      otherwise: 'the token was created, and is shown only this once',
    },
    timeout: '10s',
    async run(session) {
      checkCompanions(session)
      if (!session.has('dryRun') && session.text('sites') === undefined) session.io.keepPrivate?.('out')
      const role = session.text('role') ?? 'peer'
      const scope = scopeOf(session)
      const isForPage = role === 'viewer' && scope === undefined
      if (session.text('for') !== undefined && (role === 'peer' || isForPage))
        usage("--for ends an operator's rights; --expiry ends this token")
      if (role === 'peer') return createForPeer(session)
      if ((session.text('sites') ?? session.text('replaces')) !== undefined)
        usage('--sites and --replaces are for tokens of peers')
      if (session.has('limited') || session.has('trusted'))
        usage('--limited and --trusted are for tokens of peers')
      if (isForPage) return createForViewer(session)
      if (scope === undefined)
        return usage(
          `--role ${role} needs a scope: --project NAME, --site NAME, or --mesh for the whole mesh`,
          `godwit token create --role ${role} --mesh`,
        )
      return createForOperator(session, { role, ...scope } as Rights)
    },
  },
  {
    name: 'token list',
    aliases: ['ls'],
    summary: 'List the tokens, without their secrets',
    examples: [
      ['token list', 'with their state'],
      ['token list --filter state=open', 'tokens that are still valid'],
    ],
    lists: true,
    timeout: '10s',
    method: 'token.list',
    kind: 'token',
  },
  {
    name: 'token revoke',
    aliases: ['rm'],
    summary: 'Revoke a token',
    arguments: [{ name: 'token', summary: 'id or name of the token, as in token list', complete: 'token' }],
    examples: [
      ['token revoke 01JD0000000000000000TOKEN1', 'no peer can join with it any more'],
      ['token revoke prometheus', 'it opens no status endpoint any more'],
    ],
    ending: instead<Answer<'token.revoke'>>(({ id, name, state }) => `token ${name || id} is ${state}`),
    timeout: '10s',
    method: 'token.revoke',
    kind: 'token',
  },
]

function checkCompanions(session: Session): void {
  const given = (name: string): boolean => session.has(name) || session.text(name) !== undefined
  for (const [flag, needed] of [
    ['to', 'sites'],
    ['sites', 'to'],
    ['force', 'replaces'],
    ['early', 'replaces'],
    ['dryRun', 'replaces'],
  ] as const)
    if (given(flag) && !given(needed)) usage(`--${flagOf(flag)} needs --${needed}`)
  const [one, other] = ['replaces', 'sites', 'site'].filter(given)
  if (other !== undefined) usage(`--${one} excludes --${other}`)
  if (given('replaces') && (given('limited') || given('trusted'))) usage('a spare has the rights of its site')
}

function expiryOf(text: string): number {
  const ms = parseDuration(text) ?? usage(`--expiry ${text}: write a duration: 10m, 3h, 90d`)
  return ms >= 1_000 ? ms : usage(`--expiry ${text}: a token lasts at least 1s`)
}

async function createForPeer(session: Session): Promise<number> {
  if (session.text('name') !== undefined) usage('--name is for tokens of viewers: add --role viewer')
  if (session.text('project') !== undefined || session.has('mesh'))
    usage('--project and --mesh say where a role holds: add --role viewer, operator or admin')
  const site = session.text('site')
  if (session.has('limited') && session.has('trusted')) usage('--limited excludes --trusted')
  const [expiry, host, table] = ['expiry', 'replaces', 'sites'].map((flag) => session.text(flag))
  if (host !== undefined) return createForSpare(session, host, expiryOf(expiry ?? '3d'))
  if (table !== undefined)
    return (await import('../boxes/site-tokens.ts')).writeSiteTokens(session, table, expiryOf(expiry ?? '1y'))
  const expiryMs = expiryOf(expiry ?? '3h')
  const limited = session.has('trusted') ? false : session.has('limited') || undefined
  const create = (isLimited: boolean | undefined) =>
    session.ask('token.create', { site, expiryMs, limited: isLimited })
  const answered = await create(limited).catch(async (error: unknown) => {
    if (envelopeOf(error, '').code !== 'TRUST_UNDECIDED' || !asksOperator(session)) throw error
    return create(!(await isToBeTrusted(session, site ?? '')))
  })
  const { expiresAt, founds, id } = answered.value
  return print(session, answered, [
    `token ${id} admits one peer${site === undefined ? '' : ` to site ${site}`} until ${expiresAt}`,
    ...(founds === undefined ? [] : [`a site that it founds is ${FOUNDED[founds]}`]),
    `on the new peer: godwit join --site ${site ?? 'NAME'}, with the token on standard input`,
  ])
}

const FOUNDED = {
  trusted: 'trusted: root on its hosts can manage the whole mesh',
  limited: 'limited: it manages only itself',
}

/** Asks at the terminal whether a new site is trusted. The question goes to stderr, so it also works in a pipe. */
function isToBeTrusted(session: Session, site: string): Promise<boolean> {
  session.io.err(
    `Site ${site} is new, and can be trusted or limited.\n` +
      '  trusted: root on its hosts can enter, change and delete the VMs of all sites.\n' +
      '  limited: it manages only itself, and has no vote in the mesh. In a recovery, it cannot take over the VMs of\n' +
      '           a lost site by itself, and cannot use site recover --recover-mesh.\n',
  )
  return isYes(session, `Trust ${site}? Otherwise it is limited.`)
}

async function createForSpare(session: Session, name: string, expiryMs: number): Promise<number> {
  const { explainSpare } = await import('../boxes/spare-losses.ts')
  const timeoutMs = session.timeoutOr(SPARE_MS)
  const plan = await session.ask(
    'token.create-spare',
    { name, expiryMs, dryRun: true, ...earlyOf(session) },
    timeoutMs,
  )
  const place = `${plan.value.site}/${plan.value.host}`
  for (const line of explainSpare(plan.value)) session.note(line)
  hintAtEarly(
    session,
    'disks',
    plan.value.vms.map(({ remoteBytes }) => remoteBytes),
  )
  if (session.has('dryRun')) {
    if (!session.isText) await session.show('token-created', plan)
    noteAssumedForce(session)
    return 0
  }
  const force = session.has('force')
  const question = `Make a token for a spare that replaces ${place}?`
  if (force && !(await confirmed(session, 'token create --replaces --force', question))) return 1
  const answered = await session.ask(
    'token.create-spare',
    { name, expiryMs, force, ...earlyOf(session) },
    timeoutMs,
  )
  const { expiresAt, id } = answered.value
  return print(session, answered, [
    `token ${id} admits a spare in place of ${place} until ${expiresAt}${plan.value.isRemoved ? '' : `, unless ${place} answers before`}`,
    'on the spare: a file named token in /etc/godwit/join or on a USB stick labelled GODWIT, or godwit join',
  ])
}

async function createForOperator(session: Session, rights: Rights): Promise<number> {
  if (session.text('name') !== undefined)
    usage('this token has no --name: the machine names itself at godwit login')
  const expiryMs = expiryOf(session.text('expiry') ?? '3h')
  const answered = await session.ask('token.create-operator', {
    expiryMs,
    rights,
    forMs: lifetimeOf(session),
  })
  const { describeRights } = await import('../../state/access/rights.ts')
  const { expiresAt, id } = answered.value
  return print(session, answered, [
    `token ${id} admits one operator until ${expiresAt}, as ${describeRights(rights)}`,
    'on the other machine: godwit login, with the token on standard input; then godwit --peer HOST COMMAND',
  ])
}

async function createForViewer(session: Session): Promise<number> {
  const expiry = session.text('expiry')
  const expiryMs = expiry === undefined ? undefined : expiryOf(expiry)
  const answered = await session.ask('token.create-viewer', { name: session.text('name'), expiryMs })
  const { expiresAt, name: called } = answered.value
  const until = expiresAt === '' ? `until godwit token revoke ${called}` : `until ${expiresAt}`
  return print(session, answered, [
    `token ${called} opens the status endpoints of all peers ${until}`,
    'in a browser it is the password, with any name; programs send the header Authorization: Bearer TOKEN',
  ])
}

async function print(
  session: Session,
  answered: Answered<{ token: string }>,
  notes: readonly string[],
): Promise<number> {
  if (!session.isText && session.output.format !== 'name') {
    await session.show('token-created', answered)
    return 0
  }
  session.io.out(`${answered.value.token}\n`)
  for (const note of notes) session.note(note)
  return 0
}
