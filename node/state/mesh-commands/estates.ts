/** Commands for what a lost host leaves to its heir (../estates.ts), and for the sites that may have a site's secrets. */
import { PROTECTED_SITES } from '../../../protocols/features.ts'
import { peerId, siteId, ulid } from '../../../protocols/ids.ts'
import { LAPTOPS_MAX, LEFT_BEHIND_MAX, NETWORKS_MAX } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { list, record } from '../../../protocols/shape.ts'
import { itself, OPERATOR } from '../access/proposers.ts'
import { meshRow } from '../commands.ts'
import { asset, willFields } from '../estate-records.ts'
import { assetsOf, endEstate, ingressOf, noteLeft } from '../estates.ts'
import { including, wallMs } from '../mesh.ts'
import { laptopsOf } from '../network-entries.ts'
import { giveBack } from '../networks.ts'
import { escrow } from '../site-setup.ts'
import { closeIfUnused } from './network-access.ts'

const APPLIED = { level: PROTECTED_SITES, uncommitted: 'applied' } as const

export const ESTATES = {
  /** Copies a site's escrow from its own log. */
  'site-escrow': meshRow({ site: siteId, escrow })({
    ...APPLIED,
    by: { role: 'home', allows: (command, { site }) => command.site === site },
    apply(state, command) {
      const site = state.sites[command.site]
      if (site === undefined) return failed({ code: 'NOT_FOUND', what: 'site', name: command.site })
      const { escrow: _, ...rest } = site
      state.sites = including(
        state.sites,
        command.escrow.length > 0 ? { ...rest, escrow: command.escrow } : rest,
      )
      return ok(undefined)
    },
  }),

  'peer-will': meshRow({ peer: peerId, will: record(willFields) })({
    ...APPLIED,
    by: itself('peer'),
    apply(state, { peer, will }) {
      if (!(peer in state.peers)) return failed({ code: 'NOT_ADMITTED', peer })
      ;(state.estates ??= {})[peer] = { will }
      return ok(undefined)
    },
  }),

  /**
   * Admits the parked laptops of `host` at its heir, which has their keys for `networks`. A laptop that has joined again
   * meanwhile stays as it is.
   */
  'laptops-inherit': meshRow({ host: peerId, heir: peerId, networks: list(ulid, NETWORKS_MAX) })({
    ...APPLIED,
    by: itself('heir'),
    apply(state, { heir, host, networks }) {
      const estate = state.estates?.[host]
      if (estate?.heir !== heir || state.removed?.[host]?.isStolen === true) return ok(undefined)
      for (const [network, { laptops }] of ingressOf(state, host)) {
        const entry = network.entries?.[heir]
        const present = laptopsOf(network)
        const isOpen = entry !== undefined && entry.laptops === undefined && networks.includes(network.id)
        for (const laptop of laptops?.all ?? []) {
          const twin = present.find(({ key, name }) => key === laptop.key || name === laptop.name)
          if (isOpen && laptops && twin === undefined && laptopsOf(network).length < LAPTOPS_MAX)
            (entry.laptops ??= { port: laptops.port, all: [] }).all.push(laptop)
          else if (twin?.address !== laptop.address) giveBack(network, laptop)
        }
        closeIfUnused(network, heir)
      }
      delete estate.parked
      estate.passed ??= networks
      return ok(undefined)
    },
  }),

  /** Closes the laptops of an heir whose former host was declared stolen, because the thief has their key. */
  'laptops-disinherit': meshRow({ host: peerId, heir: peerId, atMs: wallMs })({
    ...APPLIED,
    by: itself('heir'),
    apply(state, { atMs, heir, host }) {
      const estate = state.estates?.[host]
      const site = state.peers[heir]?.site
      if (estate?.heir !== heir || site === undefined) return ok(undefined)
      const laptops = assetsOf(state, heir).filter(({ kind }) => kind === 'laptop')
      noteLeft(state, laptops, { site, to: site, atMs })
      for (const [network, entry] of ingressOf(state, heir)) {
        if (estate.passed?.includes(network.id)) {
          for (const laptop of entry.laptops?.all ?? []) giveBack(network, laptop)
          delete entry.laptops
        }
        closeIfUnused(network, heir)
      }
      endEstate(state, host)
      return ok(undefined)
    },
  }),

  /** Records what has not followed the VMs of `site` to the site `to`, for `godwit status`. */
  'assets-left': meshRow({ site: siteId, to: siteId, atMs: wallMs, assets: list(asset, LEFT_BEHIND_MAX) })({
    ...APPLIED,
    by: OPERATOR,
    apply(state, { assets, atMs, site, to }) {
      noteLeft(state, assets, { site, to, atMs })
      return ok(undefined)
    },
  }),
}
