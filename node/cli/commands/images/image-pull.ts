/** `image pull` and `image locations`. */
import { bwlimitFlag, bwlimitOf } from '../../input/bwlimit.ts'
import { type Command, OWN } from '../../command.ts'
import { DRY_RUN } from '../../input/confirmation.ts'
import type { Session } from '../../session.ts'
import { DETACH, JOB_TIMEOUT, start } from '../job.ts'
import { shownWithSites } from '../../../base/text.ts'
import { IMAGE } from '../arguments.ts'
import { PARTIAL } from '../../failures.ts'

const ANY_IMAGE = { ...IMAGE, summary: 'name, site/name or id of the image' }
const FROM = {
  flags: '--from <peers>',
  summary: 'download only from these peers, separated by commas',
  complete: 'peer',
} as const

export const IMAGE_PULL: Command = {
  name: 'image pull',
  summary: 'Download an image to this peer from the other peers of the mesh',
  about:
    'Data that this peer has from any image is not downloaded again. To continue an interrupted download, repeat the command.',
  arguments: [ANY_IMAGE],
  options: [
    FROM,
    bwlimitFlag('limit the download: 40Mbit, 5MB'),
    { flags: '--as <name>', summary: 'name at this site; without it, the name at the other site' },
    DRY_RUN,
    DETACH,
  ],
  examples: [
    ['image pull debian-13', 'an image of any site, by its name'],
    ['image pull harbour/debian-13 --as debian', 'an image of site harbour, with another name here'],
    ['image pull debian-13 --dry-run', 'show how much each site would send'],
    ['image pull debian-13 --bwlimit 40Mbit', 'leaving the rest of the link to others'],
    [
      'image pull debian-13 --from crane,heron --detach',
      'from two peers, returning the id of the job at once',
    ],
  ],
  ending: OWN,
  timeout: JOB_TIMEOUT,
  run: (session) => {
    const params = { name: session.word('image'), from: listed(session.text('from')) }
    const bwlimit = bwlimitOf(session)
    const as = session.text('as') ?? ''
    if (session.has('dryRun')) return plan(session, params, as)
    return start(session, 'image.pull', { ...params, as, bwlimit })
  },
}

async function plan(session: Session, params: object, as: string): Promise<number> {
  const planned = await session.print('image-plan', 'image.plan', { ...params, as }, PLAN_MS)
  const { nowhere, silent, unable } = shownWithSites(planned)
  const unheard = [...silent, ...unable]
  if (unheard.length > 0)
    session.note(`warning: these peers did not answer, and may have parts of it: ${unheard.join(', ')}`)
  if (nowhere === 0) return 0
  session.note(`warning: no reachable peer has ${nowhere} of its chunks, so a download cannot finish`)
  return PARTIAL
}

/** The timeout for estimating a download. It allows for an image of a terabyte on a distant peer. */
const PLAN_MS = 60_000

const listed = (text: string | undefined): string[] =>
  (text ?? '')
    .split(',')
    .map((each) => each.trim())
    .filter((each) => each !== '')

export const IMAGE_LOCATIONS: Command = {
  name: 'image locations',
  summary: 'Show which peers have an image, or parts of it',
  about:
    'Peers that do not answer within 2 s are shown as last known, with the age of that. The exit status is 7 then.',
  arguments: [ANY_IMAGE],
  examples: [
    ['image locations debian-13', 'peers of this site first'],
    ['image locations debian-13 -o json', 'with exact counts of chunks and bytes'],
  ],
  timeout: '15s',
  run: async (session) => {
    const all = await session.print('image-location', 'image.locations', { name: session.word('image') })
    const silent = all.filter(({ why }) => why !== '')
    if (silent.length === 0) return 0
    session.note(
      `warning: no current answer from ${silent.map(({ peer, site }) => `${site}/${peer}`).join(', ')}`,
    )
    return PARTIAL
  },
}
