/**
 * Savepoints in a joined transaction.
 */
import type { AsyncRunner, Savepoint, StatementRunner } from './runner.ts'

/** @returns a promise if the client is asynchronous. */
export function openSavepoint(
  runner: StatementRunner,
  name: string,
): Savepoint | Promise<Savepoint> {
  if (!runner.sync) return asyncSavepoint(runner, name)
  const run = (verb: string): unknown => runner.run({ text: `${verb} ${name}`, values: [] })
  run('SAVEPOINT')
  const release = (): unknown => run('RELEASE SAVEPOINT')
  return {
    release,
    rollBack() {
      run('ROLLBACK TO SAVEPOINT')
      release()
    },
  }
}

export async function sqlSavepoint(run: AsyncRunner['run'], name: string): Promise<Savepoint> {
  const execute = (verb: string): Promise<unknown> => run({ text: `${verb} ${name}`, values: [] })
  await execute('SAVEPOINT')
  const release = (): Promise<unknown> => execute('RELEASE SAVEPOINT')
  return { release, rollBack: () => execute('ROLLBACK TO SAVEPOINT').then(release) }
}

/** Changes that an ORM has not flushed would otherwise be written on the wrong side of the savepoint. */
async function asyncSavepoint(runner: AsyncRunner, name: string): Promise<Savepoint> {
  const { unitOfWork } = runner
  await unitOfWork?.flush()
  const savepoint = await (runner.savepoint?.(name) ?? sqlSavepoint(runner.run, name))
  if (unitOfWork === undefined) return savepoint
  const reset = unitOfWork.mark()
  return {
    release: () => unitOfWork.flush().then(savepoint.release),
    async rollBack() {
      await savepoint.rollBack()
      await reset()
    },
  }
}
