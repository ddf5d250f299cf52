/** The operation that shows a host's tunnels. */
import { z } from 'zod'
import { PATHS } from '../../../protocols/tunnel/messages.ts'
import { listOf, type Rows } from './row.ts'

const tunnelView = z.object({
  id: z.string().describe('of the other host'),
  peer: z.string(),
  site: z.string(),
  use: z.enum(['guests', 'relay']).describe('relay: one of the two hosts only relays for the other'),
  path: z.enum([...PATHS, 'down']),
  via: z.string().nullable().describe('the relay of a relayed path'),
  rttMs: z.number().nullable(),
  sentBytes: z.number().describe('IP bytes of guests'),
  receivedBytes: z.number(),
  udpBytes: z
    .number()
    .describe('exchanged directly with that host, with headers, probes and what is relayed'),
  why: z.string().describe('why it is down, if that is known'),
})
export type TunnelView = z.infer<typeof tunnelView>

export const TUNNEL_OPERATIONS = {
  'tunnel.list': { ...listOf('tunnel', tunnelView), path: '/v1/tunnels' },
} as const satisfies Rows
