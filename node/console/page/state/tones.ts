/** Rates VMs, hosts and sites, for their colour and for the order in which troubled ones come first. */
import { computed } from '@preact/signals'
import { type Host, hostsAt, mesh, type Site, type Vm, vmsAt } from './mesh.ts'

/** The colour of a state. `sea` marks work in progress, and `soft` something that is off on purpose. */
export type Tone = 'bad' | 'warn' | 'sea' | 'good' | 'soft'

export const NEARLY_FULL = 0.9

export const isTrouble = (tone: Tone): boolean => tone === 'bad' || tone === 'warn'

export function vmTone({ health, seenAt, state, wanted }: Vm): Tone {
  if (state === 'failed' || health === 'unhealthy' || health === 'given-up') return 'bad'
  if (seenAt !== null || state === 'unknown') return 'warn'
  if (state === 'running') return 'good'
  if (state === 'stopped') return wanted === 'stopped' ? 'soft' : 'warn'
  return state === 'asleep' ? 'soft' : 'sea'
}

export const diskShare = ({ diskBytes, diskFreeBytes }: Host): number | null =>
  diskBytes && diskFreeBytes !== null ? 1 - diskFreeBytes / diskBytes : null

export function hostTone(host: Host): Tone {
  if (host.state === 'asleep') return 'soft'
  if (host.outOfSightSince !== null) return 'bad'
  if (host.state !== 'alive' || host.diskFullAt !== null || (diskShare(host) ?? 0) >= NEARLY_FULL)
    return 'warn'
  return host.draining ? 'sea' : 'good'
}

function rateSite({ missingVoters, name, outOfSightSince }: Site): Tone {
  if (outOfSightSince !== null || missingVoters.length > 0) return 'bad'
  return [...hostsAt(name).map(hostTone), ...vmsAt(name).map(vmTone)].some(isTrouble) ? 'warn' : 'good'
}

const siteTones = computed(() => new Map(mesh().sites.map((site) => [site.id, rateSite(site)])))

export const siteTone = ({ id }: Site): Tone => siteTones.value.get(id) ?? 'good'

/** Returns the items with the troubled ones first. The others keep their order. */
export function worstFirst<T>(items: readonly T[], toneOf: (item: T) => Tone): T[] {
  const {
    bad = [],
    warn = [],
    good = [],
  } = Object.groupBy(items, (item) => {
    const tone = toneOf(item)
    return isTrouble(tone) ? tone : 'good'
  })
  return [...bad, ...warn, ...good]
}

export const rankedSites = computed(() => worstFirst(mesh().sites, siteTone))
