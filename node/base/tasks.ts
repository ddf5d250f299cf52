/** Timers that end with their owner, backoffs, and work on several items. The code is beside the `Clock` port, for the folders below node/. */
export * from '../../protocols/tasks.ts'
