/** The thread of thread.test.ts. */
import { callAndWait, serve, threadData } from '../../../storage/files/workers/thread.ts'

serve({
  askBack: (question: unknown) => ({ value: [threadData(), callAndWait('question', question)] }),
  die: () => process.exit(),
})
