/** `init` and `join`: make the data folder of a new peer, and keep its options for `up`. */
import { type Failure, GodwitError } from '../../../../protocols/errors.ts'
import type { Token } from '../../../../protocols/join/token.ts'
import { shellLine } from '../../../../protocols/wording/shell-quoting.ts'
import type { Read } from '../../../base/config/config.ts'
import type { Flags } from '../../../base/config/config-keys.ts'
import type { Join } from '../../../cluster/data-folder/init.ts'
import { must, type Outcome } from '../../../../protocols/outcome.ts'
import { type Command, instead } from '../../command.ts'
import { CONFIG_OPTIONS } from '../../config-options.ts'
import { isAtTerminal, isYes } from '../../input/confirmation.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { checkName, readToken, TOKEN_FILE } from '../credentials.ts'
import { spelled } from '../../../../protocols/wording/phrases.ts'
import { SMALL_PACKETS_ADVICE } from '../../../../protocols/wording/small-packets-advice.ts'

const KEEPS =
  'It keeps its options in /etc/godwit/config.yaml, or ~/.config/godwit/config.yaml without root, unless that file exists, or ' +
  '--config or --data-dir is given.'

export const NEW_FOLDER = 'the data folder of a new peer'

export const INIT: Command = {
  name: 'init',
  group: 'Hosts and sites',
  worksOn: NEW_FOLDER,
  summary: 'Create a mesh with this peer as its first',
  about: `Prepares the data folder and exits. \`godwit up\` runs the peer. ${KEEPS}`,
  options: [
    { flags: '--site <name>', summary: 'site of this peer; the peers of a site share a LAN' },
    ...CONFIG_OPTIONS,
  ],
  examples: [
    ['init --site harbour', 'create a mesh whose first site is harbour'],
    ['init --site harbour --name crane --data-dir /srv/godwit', 'with a name and a data folder'],
  ],
  ending: instead<{ peer: string; site: string }>(
    ({ peer, site }) => `a new mesh was created, with ${site}/${peer} as its first peer`,
  ),
  async run(session) {
    const site =
      session.text('site') ??
      usage('--site is missing: the name of the site of this peer', 'godwit init --site NAME')
    checkName('--site', site)
    const read = await session.readConfig()
    const { initialise } = await import('../../../cluster/data-folder/init.ts')
    const { name } = read.config
    await session.showItem('joined', must(await initialise(read.config, { site, name })))
    const isWritten = await nameNextStep(session, read)
    if (isWritten && read.config.http.tokens === 'required')
      session.note('the status page asks for a token: godwit token create --role viewer')
    return 0
  },
}

export const JOIN: Command = {
  name: 'join',
  group: 'Hosts and sites',
  worksOn: NEW_FOLDER,
  summary: 'Join a mesh with this peer',
  about:
    'Reads the join token from standard input, --token-file or GODWIT_TOKEN. It is not an argument, because all users of a ' +
    `host can read those. Prepares the data folder and exits; \`godwit up\` runs the peer. After a lost answer, repeat it. ${KEEPS}`,
  options: [
    {
      flags: '--site <name>',
      summary: 'site of this peer; the peers of a site share a LAN; default: the site that the token names',
    },
    TOKEN_FILE,
    ...CONFIG_OPTIONS,
  ],
  examples: [
    ['join --site hill < token', 'with the token on standard input'],
    ['join --site hill --token-file /run/godwit-token', 'with the token in a file'],
    ['join --site hill --witness < token', 'as the third vote of a site with two hosts; it runs no VMs'],
  ],
  ending: instead<{ peer: string; site: string }>(({ peer, site }) => `${site}/${peer} has joined the mesh`),
  async run(session) {
    const typed = session.text('site')
    if (typed !== undefined) checkName('--site', typed)
    const read = await session.readConfig()
    const { findToken } = await import('../../../../protocols/join/pasted-token.ts')
    const next = 'godwit token create, on a peer of the mesh'
    const isWhole = (text: string): boolean => findToken(text).ok
    const token = must(findToken(await readToken(session, { what: 'join token', next, isWhole })))
    const site = siteFor(token, typed)
    const joined = await join(session, read, token, site)
    if (joined === undefined) return 1
    const { sitesBefore, ...shown } = joined
    await session.showItem('joined', shown)
    if (sitesBefore !== undefined && token.site === undefined)
      session.note(
        `warning: site ${site} is new; the mesh also has ${sitesBefore.join(', ')}. If that is a typing mistake: ` +
          `godwit leave, then godwit site remove ${site} on another peer`,
      )
    await nameNextStep(session, read)
    return 0
  },
}

/** Joins the mesh. Returns undefined if the site does not exist and the operator declines to create it. */
async function join(session: Session, read: Read, token: Token, site: string): Promise<Join | undefined> {
  const { config } = read
  const name = nameFor(read, token)
  const [{ joinMesh }, { encodeToken }] = await Promise.all([
    import('../../../cluster/data-folder/init.ts'),
    import('../../../../protocols/join/token.ts'),
  ])
  const onSmallPackets = (): void =>
    session.note(
      `warning: the path to the mesh drops large packets. Godwit works around that, but downloads and guests may hang. To mend it, ${SMALL_PACKETS_ADVICE}`,
    )
  const options = { token: encodeToken({ site: undefined, ...token }), site, name, onSmallPackets }
  const first: Outcome<Join> = await joinMesh(config, {
    ...options,
    asksAboutSite: isAtTerminal(session) && token.site === undefined,
  })
  if (!first.ok) advise(session, first.failure, `${site}/${name}`)
  if (first.ok || first.failure.code !== 'SITE_NEW') return must(first)
  const { sites } = first.failure
  if (!(await isYes(session, `The mesh has no site named ${site}, only ${sites.join(', ')}. Create it?`))) {
    session.note('nothing was changed, and the token is still valid')
    return undefined
  }
  const { sitesBefore: _, ...joined } = must(await joinMesh(config, options))
  return joined
}

/** The peer's name is the configured one, else the one in the token, else the host name. */
export const nameFor = ({ config, origins }: Read, token: Token): string =>
  origins.name === 'default' ? (token.name ?? config.name) : config.name

/** Prints advice for the failures of a join whose message does not say how to continue. */
function advise(session: Session, failure: Failure, name: string): void {
  if (
    failure.code === 'OUTCOME_UNKNOWN' ||
    (failure.code === 'PEER_UNREACHABLE' && failure.tried === undefined)
  )
    session.note('the mesh may have admitted this peer: repeat the command, with this token or a new one')
  else if (
    failure.code === 'ILLEGAL_STATE' &&
    spelled(failure.wanted) === spelled({ say: 'joined-again' } as const)
  ) {
    session.note(
      `if its join was completed: godwit up. Otherwise first, on another peer: godwit peer remove ${name} --force`,
    )
    session.note(
      'if another peer has a new address, start this peer, and type: godwit peer address PEER ADDRESS',
    )
  }
}

function siteFor(token: Token, typed: string | undefined): string {
  if (typed === undefined)
    return (
      token.site ??
      usage(
        '--site is missing: the name of the site of this peer, which this token does not name',
        'godwit join --site NAME',
      )
    )
  if (token.site !== undefined && token.site !== typed)
    throw new GodwitError({ code: 'TOKEN_REFUSED', why: 'site', site: token.site })
  return typed
}

/**
 * Saves the options to a configuration file, and prints how to run the peer with them. If the file cannot be written,
 * the init or join still stands.
 *
 * @returns Whether the options were written to a new file.
 */
export async function nameNextStep(session: Session, read: Read): Promise<boolean> {
  const { keepOptions } = await import('../../config-file.ts')
  try {
    const { file, lacks, written } = await keepOptions(read, session.flags, session.io.env)
    if (written !== undefined) {
      session.note(`the options of this peer are in ${written}`)
      session.note('next: godwit up, or systemctl enable --now godwit')
      return true
    }
    if (lacks !== undefined)
      session.note(
        `${file} was not changed. For a peer that systemd starts, add these options to it:\n${lacks}`,
      )
  } catch (error) {
    session.note(`warning: the options were not saved: ${(error as Error).message}`)
  }
  session.note(`next: ${up(session.flags)}`)
  return false
}

/**
 * Returns the `godwit up` command with the flags that were not saved to a file. It omits --name, because the data
 * folder has the name.
 */
function up(flags: Flags): string {
  const words = Object.entries(flags).flatMap(([flag, value]) => {
    if (value === undefined || flag === 'name') return []
    if (typeof value === 'boolean') return [value ? `--${flag}` : `--no-${flag}`]
    return [value].flat().map((each) => `--${flag} ${shellLine(each)}`)
  })
  return ['godwit up', ...words].join(' ')
}
