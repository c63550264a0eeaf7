/**
 * `testNode()`: a node for unit tests.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireOptions } from '../../core/options/arguments.ts'
import { standardErrorEvents } from '../../core/runtime/nodejs/observers/standard-error.ts'
import { TestMachine } from './test-machine.ts'
import { testProcess } from './test-process.ts'
import type { TestNode, TestNodeOptions } from './types.ts'

const optionNames: readonly string[] = [
  'namespace',
  'process',
  'release',
  'secrets',
  'observe',
  'strict',
  'database',
  'now',
]

/**
 * Creates a node for unit tests. It stores in memory and runs in virtual time, which moves only during `advance`, or while the
 * test awaits a call such as `run` or `wait`.
 *
 * @example
 * const node = testNode()
 * const reminders = queue<string>(node, 'reminders')
 * reminders.consume((name) => console.log(name), { concurrency: 1 })
 * await node.start()
 * await reminders.send('ann', { delayMs: 86_400_000 })
 * await node.advance(2 * 86_400_000)
 * await node.stop()
 */
export function testNode(options: TestNodeOptions = {}): TestNode {
  requireOptions('options of testNode()', options)
  const { now, observe = [standardErrorEvents()], ...rest } = options
  const machine = new TestMachine(resolveStartMs('testNode()', options))
  try {
    return testProcess(machine, { ...rest, observe, stopped: () => machine.close() }).node
  } catch (error) {
    machine.close()
    throw error
  }
}

/** Checks the options. @returns the time at which the node begins. @throws {InvalidArgumentError} */
export function resolveStartMs(subject: string, options: TestNodeOptions): number {
  const unknown = Object.keys(options).find((name) => !optionNames.includes(name))
  if (unknown !== undefined) {
    throw new InvalidArgumentError(
      `${subject} has no option "${unknown}"; expected one of ${optionNames.join(', ')}`,
    )
  }
  const { now = Date.now(), observe = [] } = options
  if (!Array.isArray(observe))
    throw new InvalidArgumentError(`observe of ${subject} is not a list; expected [] for silence`)
  const startMs = typeof now === 'string' ? Number.NaN : Number(now)
  if (Number.isSafeInteger(startMs) && startMs > 0) return startMs
  throw new InvalidArgumentError(
    `now of ${subject} is ${String(now)}; expected a Date after 1970, or its milliseconds`,
  )
}
