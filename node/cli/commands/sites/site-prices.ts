/**
 * `site prices`: shows the cheapest time to start a job by a site's hourly price table, and imports that table from a
 * spreadsheet.
 */
import { below, type Command } from '../../command.ts'
import { DRY_RUN } from '../../input/confirmation.ts'
import { unless, usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { readText } from '../../input/text-input.ts'
import { retryOnConflict } from '../../spec-change.ts'
import type { Answer } from '../../../rpc/operations.ts'

export const SITE_PRICES: Command = {
  name: 'site prices',
  summary: "Show the cheapest hours of a site, by its policy's table of price or carbon",
  about:
    "The table has 24 values from midnight, or 168 from Monday, in the time zone of the site's hosts. Dates, weekdays and offsets in a file are heeded.",
  arguments: [
    {
      name: 'site',
      summary: 'name of the site; without it, that of this peer',
      optional: true,
      complete: 'site',
    },
  ],
  options: [
    { flags: '--hours <count>', summary: 'how long the job takes, from 1 to 24', otherwise: '1' },
    {
      flags: '-f, --file <file>',
      summary: 'first put this table into the policy: CSV with the hour and its price',
      file: 'read',
    },
    { flags: '--unit <unit>', summary: 'of the prices in --file: EUR/kWh, gCO2/kWh' },
    { ...DRY_RUN, summary: 'print the prices of --file as they are read, and change nothing' },
  ],
  examples: [
    ['site prices hill --hours 4', 'when to start a job of four hours'],
    ['site prices hill --file prices.csv --unit EUR/kWh', 'as a new version of its policy'],
  ],
  ending: below<Answer<'site.prices'>>(
    ({ site }, session) => session.text('file') && `the prices of site ${site} were stored`,
  ),
  timeout: '30s',
  run: prices,
}

async function prices(session: Session): Promise<number> {
  const site = session.words['site']
  const file = session.text('file')
  const hours = session.count('hours') ?? 1
  if (hours > 24) usage(`--hours ${hours}: write a number from 1 to 24`)
  if (file === undefined && session.text('unit') !== undefined) usage('--unit needs --file')
  if (file !== undefined) {
    const { hourlyPrices } = await import('../../input/price-table.ts')
    const text = readText(session.io, file)
    // A failure is ignored, because a dry run of a table without time zones needs no peer.
    const shown = await session.get('policy.show', { site }).catch(() => undefined)
    const hourly = hourlyPrices(text, file, shown?.timeZone)
    if (session.has('dryRun')) {
      await unless(['DAEMON_UNREACHABLE'], putPrices(session, site, hourly))
      await session.showItem(
        'hourly-price',
        hourly.map((price, hour) => ({ hour, price })),
      )
      return 0
    }
    const applied = await retryOnConflict(session, () => putPrices(session, site, hourly))
    session.note(`version ${applied.version} of the policy of ${applied.site} has these prices`)
  }
  await session.print('site-prices', 'site.prices', { site, hours })
  return 0
}

async function putPrices(session: Session, site: string | undefined, hourly: number[]) {
  const { version, written } = await session.get('policy.show', { site })
  const unit = session.text('unit') ?? written.prices?.unit ?? usage('--unit is missing: EUR/kWh, gCO2/kWh')
  const params = { site, policy: { ...written, prices: { unit, hourly } }, dryRun: session.has('dryRun') }
  return session.get('policy.apply', { ...params, ifVersion: version })
}
