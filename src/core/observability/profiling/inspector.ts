/**
 * Inspector sessions as commands: an operator evaluates expressions in a running process, and captures stack and variables at
 * a line. No port is opened, so every step passes the console's guard; and no breakpoint holds the process, which would lose
 * its leases.
 *
 * Not promised: any limit to what an expression does. It has the rights of the process.
 */
import { ClosedError } from '../../errors/errors.ts'
import { drainMsOf, requireInteger, requireNode, requireText } from '../../options/arguments.ts'
import type { HoldfastNode, Part, Running } from '../../ports/node.ts'
import type { Timer } from '../../runtime/clock.ts'
import type { Command } from '../observer.ts'

interface Session {
  readonly id: string
  readonly ended: AbortController
  readonly timer: Timer
}

const sessionMs = 600_000
const expressionLengthMax = 10_000

/**
 * Lets console users with act access evaluate code in this process, with all its privileges. The inspector is off
 * without this call.
 *
 * @example
 * if (process.env.INSPECTOR === 'on') allowInspector(node)
 */
export function allowInspector(node: HoldfastNode): Running {
  requireNode(node)
  return node.part('inspector', 'inspector', {}, () => inspectorPart(node))
}

function inspectorPart({ runtime, observer }: HoldfastNode): Part {
  const stopped = new AbortController()
  let current: Session | undefined

  function close(): void {
    if (current === undefined) return
    current.timer.cancel()
    current.ended.abort(new ClosedError('the inspector session has ended'))
    current = undefined
    observer.event('inspectorClosed')
  }

  function requireSession(input: unknown): Session {
    if (current !== undefined && current.id === Object(input).session) return current
    throw new ClosedError('this inspector session has ended; open a new one')
  }

  const commands: Readonly<Record<string, Command>> = {
    /** There is one session. A new one ends the old one, whose page may be gone. */
    open() {
      close()
      const timer = runtime.timers.schedule(sessionMs, close, { background: true })
      current = { id: runtime.random.id('inspector'), ended: new AbortController(), timer }
      observer.event('inspectorOpened', { forMs: sessionMs })
      return { session: current.id, untilMs: runtime.clock.wallMs() + sessionMs }
    },
    close(input) {
      if (current?.id === Object(input).session) close()
    },
    async evaluate(input, { signal }) {
      const { ended } = requireSession(input)
      const { expression } = Object(input)
      requireText('expression', expression, expressionLengthMax)
      observer.event('inspectorUsed', { expression })
      const { evaluate } = await import('./v8/debugger.ts')
      return evaluate(expression, [signal, ended.signal])
    },
    async capture(input, { signal }) {
      const { ended } = requireSession(input)
      const { file, line, expression } = Object(input)
      requireText('file', file, 1_000)
      requireInteger('line', line, 1, 10_000_000)
      if (expression !== undefined) requireText('expression', expression, expressionLengthMax)
      observer.event('inspectorUsed', { file, line, expression })
      const { capture } = await import('./v8/debugger.ts')
      return capture({ file, line, expression }, [signal, ended.signal])
    },
  }
  const withdrawals = Object.entries(commands).map(([name, run]) =>
    observer.command(`inspector/${name}`, { access: 'act' }, run),
  )

  const stop: Part['stop'] = async (options) => {
    drainMsOf(options)
    for (const withdraw of withdrawals) withdraw()
    close()
    stopped.abort(new ClosedError('the inspector was stopped'))
  }
  return { signal: stopped.signal, stop, [Symbol.asyncDispose]: () => stop() }
}
