/** Names what a host has besides its VMs' disks, for commands and problems. Every command loads this file. */
import { listed } from '../base/text.ts'
import type { Asset } from '../state/estate-records.ts'

const describeAsset = ({ kind, name, of }: Asset): string =>
  ({
    port: `port ${name} of network ${of}`,
    route: `the route to network ${of}`,
    laptop: `laptop ${name} of network ${of}`,
    folder: `the files in folder ${name} of ${of}`,
    device: `device ${name} of ${of}`,
    alerts: `the alerts of ${of}`,
    ping: `the --ping of the backups that ${of} wrote`,
  })[kind]

export const describeAssets = (assets: readonly Asset[]): string => listed(assets.map(describeAsset))
