/** The operation that lists the named devices of all hosts. */
import { z } from 'zod'
import { DEVICE_TEXT_MAX, HOST_DEVICES_MAX, SITE_PEERS_MAX } from '../../../protocols/limits.ts'
import { nothing, type Rows } from './row.ts'

const word = z.string().max(DEVICE_TEXT_MAX)

const deviceView = z.object({
  name: word,
  site: word,
  host: word,
  address: word,
  state: z.enum(['present', 'unavailable', 'unknown']).describe('unknown: its host does not answer'),
  why: word.describe('why it is unavailable'),
  holder: word.nullable().describe('the VM that holds it, or the containers that share it'),
  releasing: z.boolean().describe('it has left the spec of that VM, and is free once its guest has stopped'),
})
export type DeviceView = z.infer<typeof deviceView>

export const DEVICE_OPERATIONS = {
  'device.list': {
    params: nothing,
    answer: z.object({
      devices: z.array(deviceView),
      silent: z.array(word).describe('sites that did not answer'),
    }),
    kind: 'devices',
    changes: false,
  },
} as const satisfies Rows

export const DEVICE_QUESTIONS = {
  /** Lists the named devices of the answering peer's site. */
  'device.here': {
    params: nothing,
    answer: z.array(deviceView).max(SITE_PEERS_MAX * HOST_DEVICES_MAX),
    askers: 'mesh',
  },
} as const
