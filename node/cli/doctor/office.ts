/** Judges whether the other sites would find the mesh again after a fire at the office, or after it gets a new address. */
import { listed } from '../../base/text.ts'
import type { PeerView, SiteView } from '../../rpc/views.ts'
import { type Found, ok, skipped, warning } from './finding.ts'

export type OfficeFacts = {
  readonly ownSite: string
  readonly sites: readonly Pick<SiteView, 'limited' | 'name' | 'peers'>[]
  readonly peers: readonly Pick<PeerView, 'addresses' | 'site'>[]
  /** The fingerprint of the recovery key. It is empty without a key. */
  readonly recoveryKey: string
}

/** Two trusted sites recover each other with `site recover`. From this number on, sites may reach only one of the others. */
const MANY_SITES = 3

export function judgeOffice({ ownSite, peers, recoveryKey, sites }: OfficeFacts): Found[] {
  const inUse = sites.filter((site) => site.peers > 0)
  const trusted = inUse.flatMap(({ limited, name }) => (limited ? [] : name))
  if (!trusted.includes(ownSite)) return [skipped('this site is limited')]
  if (inUse.length < MANY_SITES && trusted.length === inUse.length)
    return [skipped('no site depends on an office')]
  const names = peers
    .filter(({ site }) => trusted.includes(site))
    .flatMap(({ addresses }) =>
      addresses.flatMap((address) => /^\/dns[46]?\/([^/]+)/.exec(address)?.[1] ?? []),
    )
  return [...judgeKey(recoveryKey), judgeNames([...new Set(names)])]
}

function judgeKey(fingerprint: string): Found[] {
  if (fingerprint !== '') return [ok(`the recovery key is ${fingerprint}`)]
  const found =
    'the mesh has no recovery key: if all trusted sites are lost, somebody has to visit every other site'
  return [warning(found, 'godwit recovery-key create FILE, and put that file into a safe')]
}

function judgeNames(names: readonly string[]): Found {
  if (names.length > 0) return ok(`other sites find the mesh at ${listed(names)}`)
  const found =
    'no trusted host has a DNS name: after a change of its address, sites behind NAT may not find it'
  return warning(found, 'in the configuration of this host: announce: [/dns/office.example.com/tcp/4710]')
}
