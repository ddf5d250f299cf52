/** Twin of the meter: what the links have carried between one life of a peer and other sites. */
import { type ByPurpose, byPurpose, type Meter } from '../protocols/traffic.ts'
import type { Links, Port } from './links.ts'

export function simMeter(links: Links, port: Port): Meter {
  let taken = links.exchanged(port)
  return {
    take(): ByPurpose {
      const before = taken
      taken = links.exchanged(port)
      return byPurpose((purpose) => Math.floor(taken[purpose]) - Math.floor(before[purpose]))
    },
  }
}
