/** Commands for the rights of sites: limit and grant. */
import type { Params } from '../../../rpc/operations.ts'
import type { RightsChange } from '../../../rpc/operations/site-rights.ts'
import type { StatusView } from '../../../rpc/views.ts'
import type { Command } from '../../command.ts'
import { usage } from '../../failures.ts'
import { confirmed, DRY_RUN } from '../../input/confirmation.ts'
import type { Ending, Session } from '../../session.ts'

const SITE = { name: 'site', summary: 'name or id', optional: true, complete: 'site' } as const
const NEW = { flags: '--new', summary: 'the sites that join later' } as const

const RIGHTS: Ending = { otherwise: 'the sites have the rights above' }

export const SITE_RIGHTS_COMMANDS: readonly Command[] = [
  {
    name: 'site limit',
    summary: 'Let the hosts of a site read and change only that site',
    about:
      "The site loses its votes in the mesh's group, and the tokens that it has made. Its operators keep their roles only there. " +
      'It stays on the networks of which it has addresses. Type this at a trusted site.',
    arguments: [SITE],
    options: [
      { flags: '--all', summary: 'all sites but that of this peer, and those that join later' },
      {
        flags: '--except <site>',
        summary: 'with --all: this site stays trusted',
        repeat: true,
        complete: 'site',
      },
      NEW,
      DRY_RUN,
    ],
    destroys: { what: 'the rights of the sites, which their replicas and failovers may need' },
    examples: [
      ['site limit hill --dry-run', 'show what it would lose'],
      ['site limit --all --except quay --yes', 'only quay and the site of this peer stay trusted'],
    ],
    ending: RIGHTS,
    timeout: '90s',
    run: limit,
  },
  {
    name: 'site grant',
    summary: 'Give a limited site a role at another site, a network, or all rights',
    arguments: [SITE],
    options: [
      {
        flags: '--role <role>',
        summary: 'its role at --site; default: operator',
        choices: ['viewer', 'operator', 'admin'],
      },
      { flags: '--site <name>', summary: 'the other site', complete: 'site' },
      { flags: '--network <name>', summary: 'its VMs may be on this network', complete: 'network' },
      { flags: '--trusted', summary: 'it is an admin of the whole mesh, and may vote' },
      { flags: '--undo', summary: 'take the role or the network away' },
      { flags: '--all', summary: 'all limited sites, and those that join later' },
      NEW,
      DRY_RUN,
    ],
    examples: [
      [
        'site grant hill --role operator --site quay',
        'hill may command quay, and send VMs and replicas there',
      ],
      ['site grant --all --network tills', 'all shops may use that network'],
      ['site grant hill --trusted', 'hill is no longer limited'],
    ],
    ending: RIGHTS,
    timeout: '10s',
    run: grant,
  },
]

/** Returns the names of the sites that the command applies to. An undefined entry stands for the sites that join later. */
async function subjects(session: Session, which: 'trusted' | 'limited'): Promise<(string | undefined)[]> {
  const name = session.words['site'] ?? ''
  const except = which === 'trusted' ? session.list('except') : []
  if ([name !== '', session.has('all'), session.has('new')].filter(Boolean).length !== 1)
    usage('name one site, or add --all or --new', 'godwit site list')
  if (except.length > 0 && !session.has('all')) usage('--except goes with --all')
  if (!session.has('all')) return [name || undefined]
  const sites = await session.get('site.list')
  const unknown = except.find((typed) => !sites.some((site) => site.name === typed))
  if (unknown !== undefined) usage(`--except ${unknown}: there is no such site`, 'godwit site list')
  const names = sites
    .filter(
      (site) => !except.includes(site.name) && !site.self && (which === 'limited') === Boolean(site.limited),
    )
    .map((site) => site.name)
  return [...names, undefined]
}

async function limit(session: Session): Promise<number> {
  const names = await subjects(session, 'trusted')
  const dryRun = session.has('dryRun')
  const question = `Limit ${names.map((name) => name ?? 'the sites that join later').join(', ')}?`
  const typed = session.has('all') ? '--all' : (names[0] ?? '--new')
  if (!(await confirmed(session, `site limit ${typed}`, question))) return 1
  return change(session, names, 'be limited', (name) => session.ask('site.limit', { name, dryRun }))
}

async function grant(session: Session): Promise<number> {
  const params = { grant: grantOf(session), undo: session.has('undo'), dryRun: session.has('dryRun') }
  const all = await subjects(session, 'limited')
  const later = all.includes(undefined) ? await session.get('status') : undefined
  const isTrust = params.grant.kind === 'trust'
  const reachesLater = (later?.newSites ?? (isTrust ? undefined : later?.newLimitedSites)) !== undefined
  const names = all.filter((name) => name !== undefined || reachesLater || session.has('new'))
  if (names.length === 0) usage('no site is limited', 'godwit site limit --all')
  if (later !== undefined) noteLaterSites(session, later, isTrust)
  return change(session, names, effectOf(params.grant, params.undo), (name) =>
    session.ask('site.grant', { name, ...params }),
  )
}

/** Says which of the sites that join later a grant leaves out. */
function noteLaterSites(session: Session, { newLimitedSites, newSites }: StatusView, isTrust: boolean): void {
  if (isTrust) session.note('a site that joins without --trusted in its token will still be limited')
  else if (newSites !== undefined) return
  else if (newLimitedSites !== undefined)
    session.note('of the new sites, this concerns the limited ones; a token with --trusted gives all rights')
  else if (session.has('all'))
    session.warn(['sites that join later are left out until all peers are upgraded; repeat the command then'])
}

function grantOf(session: Session): Params<'site.grant'>['grant'] {
  const role = session.text('role')
  const site = session.text('site')
  const network = session.text('network')
  if ([site, network, session.has('trusted')].filter(Boolean).length !== 1 || (role && !site))
    usage('give one of --site with its --role, --network and --trusted')
  if (site !== undefined) return { kind: 'role', site, role: (role ?? 'operator') as 'operator' }
  if (network !== undefined) return { kind: 'network', network }
  return session.has('undo')
    ? usage('--trusted takes no --undo', 'godwit site limit SITE')
    : { kind: 'trust' }
}

/** Says what a grant does to a site, in words that follow `would`. */
function effectOf(given: Params<'site.grant'>['grant'], isUndone: boolean): string {
  if (given.kind === 'trust') return 'be trusted'
  if (given.kind === 'network') return `have ${isUndone ? 'no ' : ''}access to network ${given.network}`
  return `have ${isUndone ? 'no role' : `the role ${given.role}`} at site ${given.site}`
}

type Changed = Awaited<ReturnType<Session['ask']>> & { readonly value: RightsChange }

/**
 * Changes the sites one after the other, because each site that requires signed commands needs its own signature. After
 * a failure, repeating the command continues with the remaining sites.
 */
async function change(
  session: Session,
  names: readonly (string | undefined)[],
  effect: string,
  ask: (name: string | undefined) => Promise<Changed>,
): Promise<number> {
  const answers: Changed[] = []
  for (const name of names) answers.push(await ask(name))
  // The answer to a dry run has the present rights, which a person would mistake for the result.
  if (!session.has('dryRun') || !session.output.isBrief)
    await session.show('site-rights', {
      ...(answers.at(-1) as Changed),
      value: answers.map(({ value }) => value),
    })
  if (session.has('dryRun'))
    for (const { value } of answers)
      session.note(`${value.site ? `site ${value.site}` : 'new sites'} would ${effect}`)
  for (const { loses = [], site } of answers.map(({ value }) => value))
    if (loses.length > 0)
      session.note(`${site} ${session.has('dryRun') ? 'would lose' : 'has lost'} ${loses.join('; ')}`)
  session.noteDryRun()
  return 0
}
