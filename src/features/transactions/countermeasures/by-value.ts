/**
 * Routing by value: high-risk requests use a commit protocol with isolation, and all others use a saga.
 */
import { requireFunction, requireObject, requireOptions } from '../../../core/options/arguments.ts'
import type { BeginOptions, Durable } from '../../../core/ports/durable.ts'

export interface ByValueOptions<Input, Risky, Other> {
  /** Must be pure. While processes with different rules run, one id that is sent to both at once can take both ways. */
  readonly isRisky: (input: Input) => boolean | Promise<boolean>
  /** Runs the inputs for which `isRisky` is true. */
  readonly risky: Durable<Input, Risky>
  /** Runs all other inputs. */
  readonly otherwise: Durable<Input, Other>
}

/** Routes each request by its risk, for example to a two-phase commit or a saga. An id stays on the route where it started. */
export function byValue<Input, Risky, Other>(
  options: ByValueOptions<Input, Risky, Other>,
): Pick<Durable<Input, Risky | Other>, 'run' | 'begin' | 'find'> {
  requireObject('options of byValue()', options, ['isRisky', 'risky', 'otherwise'])
  const { isRisky, risky, otherwise } = options
  requireFunction('isRisky', isRisky)
  requireFunction('risky.begin', risky?.begin)
  requireFunction('otherwise.begin', otherwise?.begin)

  async function chooseRoute(input: Input, call: BeginOptions | undefined) {
    requireOptions('options', call)
    const [chosen, other] = (await isRisky(input)) ? [risky, otherwise] : [otherwise, risky]
    return call?.id !== undefined && (await other.find(call.id)) !== undefined ? other : chosen
  }

  return {
    run: async (input, call) => (await chooseRoute(input, call)).run(input, call),
    begin: async (input, call) => (await chooseRoute(input, call)).begin(input, call),
    find: async (id) => (await risky.find(id)) ?? otherwise.find(id),
  }
}
