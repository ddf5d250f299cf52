/**
 * Lists the parts of the status page by the id of their element. The server renders them before it sends the page, and
 * the browser renders them again at each update.
 */
import type { Look, PageData } from './data.ts'
import { events } from './events.ts'
import { fleets } from './fleets.ts'
import { hosts } from './hosts.ts'
import { jobs } from './jobs.ts'
import { mesh } from './map.ts'
import { type Hole, put } from './markup.ts'
import { facts, masthead, verdict } from './verdict.ts'
import { vms } from './vms.ts'

const PARTS: Readonly<Record<string, (data: PageData, look: Look) => Hole>> = {
  masthead,
  verdict,
  facts,
  mesh,
  moves: jobs,
  events,
  fleets,
  'vm-table': vms,
  hosts,
}

/** Returns the HTML of each part of the status page, with the id of its element. */
export const draw = (data: PageData, look: Look): [id: string, markup: string][] =>
  Object.entries(PARTS).map(([id, part]) => [id, put(part(data, look))])
