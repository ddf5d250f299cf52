/**
 * The `godwit sim` question `image-to-all`: every site downloads one image at the same time. Only the download is
 * simulated, by the product's own rules for swarms: complete peers would take minutes for each seed, and give the same
 * result.
 */
import type { PlannedImage, MeshPlan } from '../../plan/mesh-plan.ts'
import { fluidBound } from '../../swarm/fluid-bound.ts'
import { SETTING, SHARED } from '../../swarm/setting.ts'
import { simulate } from '../../swarm/simulation.ts'
import type { MeasureKey } from '../measures.ts'
import type { Question } from '../question.ts'

const { chunkBytes } = SETTING
/**
 * The budget of simulated chunk transfers, for all sites together. The rest of a large image is extrapolated at the
 * swarm's steady pace, which takes a few per cent longer than the minimum that the links allow
 * (docs/internals/decisions/0007-swarm.md).
 */
const TRANSFERS_MAX = 10_240
const CHUNKS = { min: 64, max: 512 }
const PACE = 1.05
const STEP_S = 1
/** The packet loss from which the report warns, because a single connection may then not fill its link. */
const LOSS_NOTED = 0.005
const MEASURES = [
  'allSitesS',
  'halfSitesS',
  'firstSiteS',
  'sourceMB',
  'sourceCopies',
] as const satisfies readonly MeasureKey[]

export const IMAGE_TO_ALL: Question = {
  name: 'image-to-all',
  title: 'How long does one image to all sites take?',
  about:
    'godwit image pull is typed at a peer of every site at the same time. The sites pass on what they have, so the site with the image ' +
    'sends few copies. Only the download is simulated.',
  target: 'an image of the file',
  measures: MEASURES,
  refuses: (plan, target) => {
    if (plan.sites.length < 2) return 'there is only one site'
    return target === undefined || plan.images.some(({ name }) => name === target)
      ? undefined
      : `no image is called ${target}`
  },

  leavesOut: 'only the download was simulated, without VMs',
  simulate(plan, seed, notes, target) {
    const image = imageOf(plan, target)
    const { bytes } = image
    const source = plan.sites.find(({ name }) => name === image.site)
    const receivers = plan.sites.filter((site) => site !== source)
    if (source === undefined) return 0
    const most = Math.min(CHUNKS.max, Math.max(CHUNKS.min, Math.floor(TRANSFERS_MAX / receivers.length)))
    const chunks = Math.min(most, Math.ceil(bytes / chunkBytes))
    const kinds = receivers.map(({ downMbit, upMbit }) => ({ downMbit, upMbit }))
    const swarm = {
      ...SETTING,
      ...SHARED,
      peers: receivers.length,
      chunks,
      source,
      kinds,
      delayMs: delayOf(plan),
    }
    const { doneMs, egress, passed } = simulate(swarm, seed)

    const boundMs = (of: number): number =>
      fluidBound({
        source,
        sourceOnlyBytes: of,
        receivers: receivers.map((each) => ({ ...each, lacksBytes: of })),
      })
    const restMs = Math.max(0, PACE * (boundMs(bytes) - boundMs(chunks * chunkBytes)))
    // The extrapolated time for the rest of the download is added in proportion to each site's simulated time, so a
    // site that was ahead in the simulated part stays ahead.
    const lastMs = Math.max(...doneMs)
    const times = doneMs
      .toSorted((a, b) => a - b)
      .map((ms) => (lastMs === Infinity ? undefined : ms + (restMs * ms) / lastMs))
    notes.time('allSitesS', times.at(-1))
    notes.time('halfSitesS', times[Math.ceil(times.length / 2) - 1])
    notes.time('firstSiteS', times[0])
    notes.figure('sourceMB', Math.round((egress * bytes) / 1e6))
    notes.figure('sourceCopies', Math.round(egress * 10) / 10)

    for (const way of ['sent', 'received'] as const)
      for (const [at, place] of passed.entries())
        notes.series.push({
          group: way === 'sent' ? 'up' : 'down',
          name: at === 0 ? source.name : (receivers[at - 1]?.name ?? ''),
          unit: 'kbit/s',
          stepS: STEP_S,
          values: place[way]
            .slice(1)
            .map((count, n) => ((count - (place[way][n] ?? 0)) * chunkBytes * 8) / 1_000),
        })
    explain(plan, image, notes.finding.bind(notes), chunks * chunkBytes)
    return passed[0]?.sent.length ?? 0
  },
}

/** Adds findings that name the download's bottleneck, and say what the simulation left out. */
function explain(
  { loss, sites }: MeshPlan,
  { bytes, name, site }: PlannedImage,
  finding: (text: string) => void,
  simulatedBytes: number,
): void {
  const receivers = sites.filter((each) => each.name !== site)
  const slowest = receivers.toSorted((a, b) => a.downMbit - b.downMbit)[0]
  const up = sites.reduce((sum, { upMbit }) => sum + upMbit, 0)
  const perSite = up / receivers.length
  if (slowest !== undefined)
    finding(
      perSite < slowest.downMbit
        ? `The uplinks are the limit: all sites together send ${Math.round(up)} Mbit/s, which is ${perSite.toPrecision(2)} Mbit/s for each that downloads.`
        : `The slowest downlink is the limit: ${slowest.name} receives ${slowest.downMbit} Mbit/s.`,
    )
  if (simulatedBytes < bytes)
    finding(
      `The first ${Math.round(simulatedBytes / 2 ** 20)} MiB of ${name} were simulated. The rest is counted at 95 % of what the links allow.`,
    )
  if (loss.some((row) => row.some((share) => share >= LOSS_NOTED)))
    finding('Packets that are lost are not counted here: on such links a download may take longer.')
}

/**
 * Returns the image that `target` names, or the first image. A file without images gets an image of 1 GiB at the first
 * site.
 */
const imageOf = ({ images, sites }: MeshPlan, target: string | undefined): PlannedImage =>
  images.find(({ name }) => target === undefined || name === target) ?? {
    name: 'an image of 1 GiB',
    bytes: 2 ** 30,
    site: sites[0]?.name ?? '',
  }

/** Returns the median one-way delay over all pairs of sites. */
function delayOf({ roundTripMs }: MeshPlan): number {
  const all = roundTripMs.flatMap((row, a) => row.slice(a + 1)).toSorted((a, b) => a - b)
  return (all[Math.floor(all.length / 2)] ?? 0) / 2
}
