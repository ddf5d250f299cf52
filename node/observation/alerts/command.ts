/**
 * Runs a program for each message: the text is in GODWIT_ALERT_TEXT, and the whole message comes as JSON on standard input. Names of VMs never
 * pass through a shell.
 */
import { webSettings } from '../../../protocols/web/host-settings.ts'
import { jsonText } from '../../base/text.ts'
import { targetOf } from './sender.ts'
import { linesOf } from './services.ts'
import type { AlertTarget } from './target.ts'
import { runProgram } from '../../base/program.ts'

/** The longest text in GODWIT_ALERT_TEXT. One environment variable can hold at most 128 KiB. */
const TEXT_LENGTH_MAX = 8_192

export const command = (argv: readonly string[]): AlertTarget =>
  targetOf('alerts.command', async (message) => {
    const env = {
      // Pass the environment variables for proxies and certificates on, in case the program posts the alert itself.
      ...webSettings(),
      GODWIT_ALERT_TEXT: linesOf(message).join('\n').slice(0, TEXT_LENGTH_MAX),
    }
    await runProgram(argv, { input: `${jsonText(message)}\n`, env })
  })
