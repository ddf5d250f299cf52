/** The keys of a container's spec (spec.ts). runtimes.ts says what its disks are. */
import { z } from 'zod'

/** The whole spec is bounded too; these only make the refusal name its key. */
const WORDS_MAX = 256
const TEXT_MAX = 8_192

/** YAML reads `5432` and `true` as other types, and a program gets text either way. */
export const word = z.preprocess(
  (value) => (typeof value === 'boolean' || Number.isSafeInteger(value) ? String(value) : value),
  z
    .string('must be text: put it in quotes')
    .max(TEXT_MAX)
    .refine((text) => !text.includes('\0'), 'a program cannot be given a zero byte'),
)
const words = z.array(word, 'must be a list of words: [sh, -c, "…"]').max(WORDS_MAX)

export const pathInside = z
  .string()
  .max(1_024)
  .overwrite((path) => path.replaceAll(/\/+/g, '/').replace(/(?<=.)\/$/, ''))
  .refine(
    (path) => path.startsWith('/') && !/\p{Cc}|\/\.\.?(\/|$)/u.test(path),
    'must be a path that begins with /, without . and ..',
  )

export const container = z.strictObject({
  entrypoint: words.optional().describe("replaces the image's entry point, and drops its command"),
  command: words.optional().describe("replaces the image's command: the arguments of the entry point"),
  expand: z
    .boolean()
    .optional()
    .describe('`$(NAME)` in the entry point and the command stands for that variable, which may be secret'),
  env: z
    .record(z.string().regex(/^[^=\s\p{Cc}]+$/u, 'the name of a variable has no = and no space'), word)
    .optional()
    .describe(
      'variables, over those of the image. Every peer may read them: secret ones go into `cloudInit.userData` as `NAME=value` lines',
    ),
  user: z
    .preprocess(
      (value) => (typeof value === 'number' ? String(value) : value),
      z.string().regex(/^[\w.-]{1,64}(:[\w.-]{1,64})?$/, 'must be USER or USER:GROUP, as names or numbers'),
    )
    .optional()
    .describe("USER or USER:GROUP; the image's when absent"),
  workdir: pathInside.optional().describe("folder in which the command starts; the image's when absent"),
  system: z
    .boolean()
    .optional()
    .describe('a system container, which boots its own init; true for an image of a root file system'),
})
