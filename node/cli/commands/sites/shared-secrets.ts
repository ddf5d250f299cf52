/** The part of `site protect` that asks whether the holders of the replicas may have the site's secrets. */
import { listed } from '../../../base/text.ts'
import type { OptionRow } from '../../command.ts'
import { usage } from '../../failures.ts'
import { asksOperator, isYes } from '../../input/confirmation.ts'
import type { Session } from '../../session.ts'

export const SHARING_OPTIONS: readonly OptionRow[] = [
  {
    flags: '--share-secrets',
    summary:
      'let the sites that hold the replicas have the secrets of VMs and the keys for laptops; --yes does not',
  },
  { flags: '--no-share-secrets', summary: 'seal them for no other site from now on' },
]

/** Follows the flag, or else asks about holders that --replica has just named. It runs after the rule has changed. */
export async function shareSecrets(session: Session, site: string | undefined): Promise<void> {
  const flag = session.values['shareSecrets'] as boolean | undefined
  const asked = session.get('escrow.show', { site })
  // A mesh that is not fully upgraded has no escrow, and an operator of one project may not ask for it.
  const before = await (flag === undefined ? asked.catch(() => undefined) : asked)
  if (before === undefined) return
  const { holders } = before
  if (flag === true && holders.length === 0)
    usage(`no other site holds replicas of ${before.site}`, 'the same command with --replica SITE')
  const lacking = holders.filter((name) => !before.sites.includes(name))
  const isOpen = flag === undefined && lacking.length > 0 && session.list('replica').length > 0
  const question = `May ${listed(lacking)} have the secrets of ${before.site}? Root there could read them, and VMs and laptops would come back without you.`
  const isShared = flag ?? (isOpen && asksOperator(session) && (await isYes(session, question)))
  const isChanged = isShared || flag === false
  const { sites } = isChanged
    ? await session.get('escrow.set', { site, sites: isShared ? holders : [] })
    : before
  if (sites.length > 0) session.note(`the secrets of ${before.site} are shared with ${listed(sites)}`)
  else if (before.sites.length > 0)
    session.note(`${listed(before.sites)} can still open earlier replicas, so change the secrets that matter`)
  if (isOpen && !isShared)
    session.note(
      `secrets and laptops do not come back from ${listed(lacking)}, unless you add --share-secrets`,
    )
}
