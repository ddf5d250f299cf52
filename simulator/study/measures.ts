/** Defines the figures that the questions of `godwit sim` measure. Never rename a key, because programs read them. */
import { type Purpose, PURPOSE_ROWS, PURPOSES } from '../../protocols/traffic.ts'
import type { Measure } from './result.ts'

type Row = Omit<Measure, 'key' | 'values'>

/** Returns the key of the measure for one purpose's part of the monthly traffic, `monthMB`. */
export const monthKeyOf = (purpose: Purpose) => `${purpose}MonthMB` as const
const MONTH_PARTS = Object.fromEntries(
  PURPOSES.map((purpose) => [
    monthKeyOf(purpose),
    { label: `of a typical site's 30 days: ${PURPOSE_ROWS[purpose].label}`, unit: 'MB', better: 'less' },
  ]),
) as Record<ReturnType<typeof monthKeyOf>, Row>

export const MEASURES = {
  protectedDownS: { label: 'until the last protected VM runs elsewhere', unit: 's', better: 'less' },
  protectedLostS: { label: 'most that a protected VM loses of its writes', unit: 's', better: 'less' },
  leaderS: { label: 'until the mesh has a leader that takes changes', unit: 's', better: 'less' },
  sitesS: { label: 'until every site can change its VMs', unit: 's', better: 'less' },
  noticedS: { label: 'until operators see which peers are gone', unit: 's', better: 'less' },
  vmsS: { label: 'until every VM runs', unit: 's', better: 'less' },
  vmsBackS: { label: 'until its VMs run again, from when it has power', unit: 's', better: 'less' },
  vmsDown: { label: 'VMs that are down meanwhile', unit: '', better: 'less' },
  healedS: { label: 'until all is well again, from the repair', unit: 's', better: 'less' },
  wellS: { label: 'until all is well', unit: 's', better: 'less' },
  firstSiteS: { label: 'until the first site has the whole image', unit: 's', better: 'less' },
  halfSitesS: { label: 'until half of the sites have the whole image', unit: 's', better: 'less' },
  allSitesS: { label: 'until all sites have the whole image', unit: 's', better: 'less' },
  sourceMB: { label: 'sent by the site that has the image', unit: 'MB', better: 'less' },
  sourceCopies: { label: 'copies that this site sends', unit: '', better: 'less' },
  rolloutS: { label: 'until all connected sites run a good revision', unit: 's', better: 'less' },
  brokenSites: { label: 'sites beyond the first wave that run a broken revision', unit: '', better: 'less' },
  withdrawnS: { label: 'until a broken revision is withdrawn, and runs nowhere', unit: 's', better: 'less' },
  waveS: { label: 'from a verdict to the next wave, with the leader lost', unit: 's', better: 'less' },
  returnS: { label: 'until the sites that return fetch the current revision', unit: 's', better: 'less' },
  restartS: { label: 'until every peer has restarted', unit: 's', better: 'less' },
  leaderlessS: { label: 'longest time without a leader that takes changes', unit: 's', better: 'less' },
  upTypicalKbit: { label: 'sent by a typical site, on average', unit: 'kbit/s', better: 'less' },
  upBusiestKbit: { label: 'sent by the busiest site, on average', unit: 'kbit/s', better: 'less' },
  downBusiestKbit: { label: 'received by the busiest site, on average', unit: 'kbit/s', better: 'less' },
  monthMB: { label: 'sent and received by a typical site in 30 days', unit: 'MB', better: 'less' },
  ...MONTH_PARTS,
  busiestMonthMB: { label: 'sent and received by the busiest site in 30 days', unit: 'MB', better: 'less' },
  upPeakKbit: { label: 'most that a site sent in a second', unit: 'kbit/s', better: 'less' },
  upPeakShare: { label: 'most of its uplink that a site used in a second', unit: '%', better: 'less' },
  hostsWithoutSpare: { label: 'hosts whose VMs would not fit on the others', unit: '', better: 'less' },
  unmetShare: { label: 'CPU demand that is not met without moves', unit: '%', better: 'less' },
  balancedUnmetShare: { label: 'CPU demand that is not met with mode: auto', unit: '%', better: 'less' },
  overloadHours: { label: 'hours of overloaded hosts without moves', unit: '', better: 'less' },
  balancedOverloadHours: { label: 'hours of overloaded hosts with mode: auto', unit: '', better: 'less' },
  moves: { label: 'moves that this takes', unit: '', better: 'less' },
  movedMB: { label: 'memory that those moves carry', unit: 'MB', better: 'less' },
  hostsAsleep: { label: 'hosts that could sleep, with room for a failure', unit: '', better: 'more' },
} as const satisfies Readonly<Record<string, Row>>

export type MeasureKey = keyof typeof MEASURES
