/** The keys of a container's spec (spec.ts). runtimes.ts says what its disks are. */
import { z } from 'zod'
import { SPEC_BYTES_MAX } from '../../../protocols/limits.ts'

/** The whole spec has a size limit too. These limits only let the error name the key that is too large. */
const WORDS_MAX = 256
const TEXT_MAX = 8_192
export const MOUNTS_MAX = 64

/** The schema of a text for a program. YAML reads `5432` and `true` as other types, so these are converted to text. */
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

export const subpath = z
  .string()
  .max(1_024)
  .overwrite((path) =>
    path
      .split('/')
      .filter((step) => step !== '' && step !== '.')
      .join('/'),
  )
  .refine((path) => path !== '' && !/\p{Cc}|(^|\/)\.\.(\/|$)/u.test(path), 'must be a path without ..')

export const shortName = z
  .string()
  .regex(/^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$/, 'a name has up to 32 of a-z, 0-9 and -')

const mount = z
  .strictObject({
    path: pathInside.describe('where the container sees it'),
    text: z
      .string('must be text: put it in quotes')
      .max(SPEC_BYTES_MAX)
      .optional()
      .describe(
        'a file with this text, which every peer may read. What the container writes to it stays until the text changes',
      ),
    expand: z
      .boolean()
      .optional()
      .describe('`$(NAME)` in the text stands for that variable, which may be secret'),
    executable: z.boolean().optional().describe('the file is a program'),
    folder: shortName.optional().describe('a folder that its host names in `folders`; it stays on that host'),
    subpath: subpath.optional().describe('only this part of the folder'),
    tmpfs: z.literal(true).optional().describe('an empty folder in its memory'),
    readOnly: z.boolean().optional().describe('the container cannot write to it'),
  })
  .refine(
    ({ folder, text, tmpfs }) => [folder, text, tmpfs].filter((each) => each !== undefined).length === 1,
    'needs one of `text`, `folder` and `tmpfs`; a volume goes under `disks`',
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
  mounts: z.array(mount).max(MOUNTS_MAX).optional().describe('files, and folders that are no disks'),
  system: z
    .boolean()
    .optional()
    .describe('a system container, which boots its own init; true for an image of a root file system'),
})
