/**
 * Re-exports the helpers for owned timers, backoff, and work on several items. They live beside the `Clock` port, so
 * that the layers below node/ can use them too.
 */
export * from '../../protocols/tasks.ts'
