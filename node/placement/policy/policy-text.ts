/** Parses a policy file, or the output of `policy show -o yaml`. An error is returned with its line, column and key. */
import { z } from 'zod'
import type { Outcome } from '../../../protocols/outcome.ts'
import { parseYaml } from '../../base/config/yaml.ts'
import { type WrittenPolicy, writtenPolicy } from './schema.ts'

/** The size limit of a policy file: enough for a week of prices with a comment for each hour. */
export const POLICY_FILE_BYTES_MAX = 64 * 1024

const SYNONYMS = {
  budget: ['movesPerDay'],
  maxMoves: ['movesPerDay'],
  power: ['sleep'],
  evenness: ['even'],
  cooldown: ['rest'],
  for: ['lasts'],
  notice: ['thresholds'],
  move: ['thresholds'],
  wake: ['thresholds'],
  values: ['hourly'],
}

export const parsePolicy = (text: string | Uint8Array, file: string): Outcome<WrittenPolicy> =>
  parseYaml({
    code: 'CONFIG_INVALID',
    file,
    text,
    bytesMax: POLICY_FILE_BYTES_MAX,
    // Empty input is refused, so that a program that failed in a pipe does not reset the policy.
    schema: z.preprocess((value, context) => {
      if (value === null) context.addIssue('has no key; the default policy is: mode: recommend')
      return value
    }, writtenPolicy),
    synonyms: SYNONYMS,
    hasDottedKeys: true,
    within: (value) => ((value as { kind?: unknown } | null)?.kind === 'policy' ? ['item', 'written'] : []),
  })
