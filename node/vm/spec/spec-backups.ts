/**
 * The schema of a backup repository's location, which specs and requests share. Its error messages never quote the
 * input, which may be a URL with a secret.
 */
import { z } from 'zod'

const FOLDER = /^(\/(?!\.\.?(\/|$))[^/\p{Cc}]+)+$/u
const BUCKET = /^s3:\/\/[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](\/(?!\.\.?(\/|$))[\w.=-]+)*$/

export const backupPlace = z
  .string()
  .max(512)
  .refine(
    (text) => FOLDER.test(text) || BUCKET.test(text),
    'write the absolute path of a folder, or s3://bucket/path: 3 to 63 small letters, digits and . - for the bucket, letters, digits and . _ = - in the path; without / at the end',
  )
