/**
 * The saga engine of 0.1 on the current one, so both read and write the same records.
 */
import type { Runtime } from '../../runtime/runtime.ts'
import type * as current from '../../transactions/saga/contract.ts'
import type * as plans from '../../transactions/saga/definition.ts'
import { sagaEngine as currentEngine } from '../../transactions/saga/engine.ts'
import { sagaPrefix } from '../../transactions/saga/view.ts'
import { rethrow } from '../errors.ts'
import { currentObserver } from '../observer.ts'
import type { SagaEngine, SagaEngineOptions, SagaView } from '../restored/saga/contract.ts'
import type { PlannedStep, SagaDefinition } from '../restored/saga/definition.ts'
import { type AnyRecordStore, currentRecords } from '../stores/current-stores.ts'

/** @deprecated Use `saga(node, name, options)`; the node runs the engine. */
export function sagaEngine(
  runtime: Runtime,
  records: AnyRecordStore,
  options: SagaEngineOptions = {},
): SagaEngine {
  const observer = currentObserver(options.observer)
  const engine = currentEngine(runtime, currentRecords(records), { ...options, observer })
  const close = (): Promise<void> => engine.close()
  return {
    register<Input, Results>(definition: SagaDefinition<Input, Results>) {
      const plan = { ...definition, steps: definition.steps.map(currentStep) }
      const handle = engine.register(plan as unknown as plans.SagaDefinition<Input, Results>)
      return {
        ...handle,
        run: (input: Input, runOptions) => handle.run(input, runOptions).catch(rethrow),
        begin: (input: Input, runOptions) => handle.begin(input, runOptions).catch(rethrow),
      }
    },
    start: engine.start,
    inspect: (name, id) => engine.inspect(name, id).then((view) => view && viewOf(view), rethrow),
    async list({ after, limit }) {
      const page = after === undefined ? { limit } : { limit, after: sagaPrefix + after }
      return (await engine.list(page).catch(rethrow)).map(viewOf)
    },
    cancel: (name, id, reason) => engine.cancel(name, id, reason).catch(rethrow),
    retry: (name, id) => engine.retry(name, id).catch(rethrow),
    skip: (name, id, step) => engine.skip(name, id, step).catch(rethrow),
    force: (name, id, reason) => engine.force(name, id, reason).catch(rethrow),
    drain: engine.drain,
    close,
    [Symbol.asyncDispose]: close,
  }
}

/** The context was a plain object in 0.1, and its epoch a bigint. */
function currentStep(step: PlannedStep): plans.PlannedStep {
  const { run, compensate } = step
  const plain = <Context extends plans.StepContext<unknown>>(context: Context) => ({
    ...context,
    signal: context.signal,
    epoch: BigInt(context.epoch),
  })
  return {
    ...step,
    run: (input, context) => run(input, plain(context)),
    compensate: compensate && ((input, context) => compensate(input, plain(context))),
  }
}

function viewOf(view: current.SagaView): SagaView {
  const steps = view.steps.map(({ error, ...step }) => ({
    ...{ failures: 0, crashes: 0, doubt: false, undoAttempts: 0 },
    ...step,
    ...(error && { error: error.code === 'refused' ? { ...error, code: 'saga-refused' } : error }),
  }))
  return { ...view, cursor: view.cursor.slice(sagaPrefix.length), steps }
}
