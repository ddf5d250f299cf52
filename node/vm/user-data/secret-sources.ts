/** The key `secrets` of a file: where the command line finds the value of each secret. */
import { z } from 'zod'

const word = z.string().min(1).max(4_096)

const secretSource = z
  .strictObject({
    file: word.optional().describe('its content, byte for byte; the path starts at the folder of this file'),
    env: word.optional().describe('an environment variable of the command'),
    exec: z
      .array(word)
      .min(1)
      .max(64)
      .optional()
      .describe('a program and its arguments: its output, without the last line end'),
    version: z
      .union([z.int().min(0), z.string().max(64)])
      .optional()
      .meta({ title: 'a number or a text' })
      .describe('change it to roll out a new value'),
  })
  .refine(
    ({ env, exec, file }) => [env, exec, file].filter((each) => each !== undefined).length === 1,
    'needs exactly one of file, env and exec',
  )
export type SecretSource = z.infer<typeof secretSource>

export const secretSources = z
  .record(
    z.string().regex(/^[A-Za-z][\w-]{0,62}$/, 'must be a letter, then letters, digits, - and _'),
    secretSource,
  )
  .meta({ title: 'map' })
  .describe('by name; user data refers to one as `${secret.NAME}`')
export type SecretSources = Readonly<Record<string, SecretSource>>
