/** A fake of the traffic meter, which counts the bytes that a peer has exchanged with other sites since its start. */
import { type ByPurpose, byPurpose, type Meter } from '../../protocols/traffic.ts'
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
