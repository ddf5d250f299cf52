/**
 * The version of a simulated host: 0 is the present one, 1 the one before it, without the newest feature. The older
 * version has real codecs: it drops a newer field from an entry's bytes and refuses a newer kind, whatever level the
 * code around it assumes. A mistake there shows as two members with different states.
 */
import { FEATURE_LEVEL, readable } from '../../protocols/features.ts'
import { type Envelope, envelopeCodec, envelopeCommand, type Machine } from '../../protocols/raft/envelope.ts'
import type { Codec } from '../../protocols/codec.ts'
import { type Command, registers, type Registers } from './register.ts'

export type Version = {
  /** The newest feature level that this version knows. */
  readonly known: number
  readonly machine: Machine<Registers, Command>
  readonly states: Codec<Envelope<Registers>>
  /** Transforms the data of an entry before the member reads it. */
  readonly takes: (data: Uint8Array) => Uint8Array
}

const KNOWN_BEFORE = FEATURE_LEVEL - 1
/** Bytes that every codec refuses, which stand in for an entry that the older version cannot read. */
const NOTHING = Uint8Array.of(0xc1)

const before: Machine<Registers, Command> = {
  ...registers,
  command: {
    ...registers.command,
    decode: (data, level = Infinity) => registers.command.decode(data, Math.min(level, KNOWN_BEFORE)),
  },
}

export const VERSIONS: readonly [now: Version, before: Version] = [
  { known: FEATURE_LEVEL, machine: registers, states: envelopeCodec(registers), takes: (data) => data },
  {
    known: KNOWN_BEFORE,
    machine: before,
    states: envelopeCodec(before, KNOWN_BEFORE),
    takes(data) {
      const command = readable(envelopeCommand, data, KNOWN_BEFORE)
      return command === undefined ? NOTHING : envelopeCommand.encode(command)
    },
  },
]
