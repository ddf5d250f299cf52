/** Formats the end of `godwit status`: the mesh in one line, and any unusual details of this peer. */
import { clean, listed } from '../../base/text.ts'
import { many } from '../../base/phrases.ts'
import type { StatusView } from '../../rpc/views.ts'
import { viewOf } from '../columns/columns.ts'

/** For each column of `status`, the condition under which the summary shows that column. */
const IS_UNUSUAL: Readonly<Record<string, (status: StatusView) => boolean>> = {
  ready: ({ ready }) => !ready,
  removed: ({ removed }) => removed !== '',
  'cut-off-from': ({ cutOffFrom }) => cutOffFrom.length > 0,
  groups: ({ groups }) => groups.some(({ leader, unwritable }) => leader === '' || Boolean(unwritable)),
  'damaged-logs': ({ groups }) => groups.some(({ damaged }) => damaged !== ''),
  'halted-groups': ({ groups }) => groups.some(({ halted }) => halted !== ''),
  rivals: ({ groups }) => groups.some(({ rivals }) => rivals !== ''),
  'data-folder': ({ folder }) => folder.why !== '' || folder.state === 'unbound',
  http: ({ httpProblem, httpReaders }) => Boolean(httpProblem) || httpReaders === 'everyone',
}

export function figuresText(status: StatusView): string {
  const { jobsRunning, peer, peers, peersAlive, peersAsleep, site, vms, vmsRunning } = status
  const figures = [
    `${peersAlive} of ${many(peers, 'peer')} alive`,
    peersAsleep && `${peersAsleep} asleep`,
    `${vmsRunning} of ${many(vms, 'VM')} running`,
    jobsRunning > 0 && `${many(jobsRunning, 'job')} in progress`,
  ]
  return `${site}/${peer} sees ${figures.filter(Boolean).join(', ')}.`
}

export function withoutCopyLines({ withoutCopy }: Partial<StatusView>): string[] {
  if (withoutCopy === undefined) return []
  const { count, vms } = withoutCopy
  return [
    `${listed(vms, count)} ${count === 1 ? 'has no copy outside its host' : 'have no copy outside their hosts'}: no standby, replica or scheduled backup.`,
    `Add one with vm protect or vm backup --every, or accept the risk: godwit vm set ${vms[0]} --expendable`,
  ]
}

/** Returns what the owner still has to do so that the site can come back from its backups. */
export function setupLines({ setup = {} }: Partial<StatusView>): string[] {
  const { keyFile, lacksKey, restore } = setup
  return [
    keyFile &&
      `The key of the backups lies only in ${keyFile}. Store a copy elsewhere, and then: godwit owner-key confirm COPY`,
    lacksKey &&
      "This site has no owner's key, so its backups lack its secrets and configurations: godwit owner-key create",
    restore === 'unconfirmed' &&
      'This site was restored, and its schedules delete no backups until: godwit site confirm',
  ].filter((line) => typeof line === 'string')
}

export function summaryText(status: StatusView, nowMs: number): string {
  const unusual = viewOf('status')
    .columns.filter(({ key }) => IS_UNUSUAL[key]?.(status))
    .map(({ key, text }) => `${key.replaceAll('-', ' ')}: ${text?.(status as never, nowMs)}`)
  const lines = [
    figuresText(status),
    status.survival?.lines[0],
    status.trust?.[0],
    ...withoutCopyLines(status),
    ...setupLines(status),
  ]
  return [...lines, ...unusual, 'More: godwit status -o wide']
    .map((line) => (line === undefined ? '' : `${clean(line)}\n`))
    .join('')
}
