/**
 * Expressions and non-stopping breakpoints, by V8's inspector inside this process. A session on the thread that it inspects gets
 * its answers synchronously, and a pause ends when the listener returns.
 */
import { type Debugger, type Runtime, Session } from 'node:inspector'
import { InvalidArgumentError, OutcomeUnknownError } from '../../../errors/errors.ts'
import type { Breakpoint, Capture } from '../breakpoint.ts'

const limits = { frames: 20, variables: 100, characters: 10_000 }
/** V8 ends an expression that computes for longer than `timeout` milliseconds. */
const evaluation = { generatePreview: true, silent: true, timeout: 2_000 }

/** @returns its value as text, or what it threw. A promise is awaited. */
export function evaluate(expression: string, signals: readonly AbortSignal[]): Promise<string> {
  return withSession(signals, (session, resolve, reject) => {
    const request = { ...evaluation, expression, awaitPromise: true }
    session.post('Runtime.evaluate', request, (error, response) => {
      if (error === null) resolve(formatResult(response as Runtime.EvaluateReturnType))
      else reject(new OutcomeUnknownError(`the expression did not finish: ${error.message}`))
    })
  })
}

/** Waits until the line runs once. */
export function capture(breakpoint: Breakpoint, signals: readonly AbortSignal[]): Promise<Capture> {
  const { file, line, expression } = breakpoint
  return withSession(signals, (session, resolve, reject) => {
    const urls = new Map<string, string>()
    session.on('Debugger.scriptParsed', ({ params }) => urls.set(params.scriptId, params.url))
    call(session, 'Debugger.enable')
    const { breakpointId, locations } = call<Debugger.SetBreakpointByUrlReturnType>(
      session,
      'Debugger.setBreakpointByUrl',
      { urlRegex: `(^|/)${encodeURI(file).replace(/\W/g, '\\$&')}$`, lineNumber: line - 1 },
    )
    if (locations.length === 0) {
      throw new InvalidArgumentError(
        `there is no code at ${file}:${line}; expected the end of the path of a loaded file, and a line of it`,
      )
    }
    session.on('Debugger.paused', ({ params: { callFrames, hitBreakpoints } }) => {
      const [top] = callFrames
      if (top === undefined || !hitBreakpoints?.includes(breakpointId)) return
      const stack = callFrames.slice(0, limits.frames).map(({ functionName, location }) => {
        const where = `${urls.get(location.scriptId)}:${location.lineNumber + 1}`
        return `${functionName || 'anonymous'} (${where.replace(/^file:\/\//, '')})`
      })
      try {
        call(session, 'Debugger.removeBreakpoint', { breakpointId })
        resolve({ stack, variables: readVariables(session, top, expression) })
      } catch (error) {
        reject(error)
      }
    })
  })
}

function readVariables(
  session: Session,
  { scopeChain, callFrameId }: Debugger.CallFrame,
  expression: string | undefined,
): Capture['variables'] {
  const variables = new Map<string, string>()
  if (expression !== undefined) {
    const request = { ...evaluation, callFrameId, expression }
    variables.set(expression, formatResult(call(session, 'Debugger.evaluateOnCallFrame', request)))
  }
  for (const { type, object } of scopeChain) {
    if (['global', 'module', 'script'].includes(type) || variables.size >= limits.variables) break
    const { result } = call<Runtime.GetPropertiesReturnType>(session, 'Runtime.getProperties', {
      objectId: object.objectId,
      ownProperties: true,
      generatePreview: true,
    })
    for (const { name, value } of result) {
      if (value !== undefined && !variables.has(name)) variables.set(name, formatValue(value))
    }
  }
  return [...variables].slice(0, limits.variables)
}

/** Disconnecting removes the breakpoints and frees the objects that were looked at. */
async function withSession<Result>(
  signals: readonly AbortSignal[],
  work: (
    session: Session,
    resolve: (result: Result) => void,
    reject: (error: unknown) => void,
  ) => void,
): Promise<Result> {
  for (const signal of signals) signal.throwIfAborted()
  const session = new Session()
  session.connect()
  let abort = (): void => {}
  try {
    return await new Promise((resolve, reject) => {
      abort = () => reject(new OutcomeUnknownError('the time or the session ended before a result'))
      for (const signal of signals) signal.addEventListener('abort', abort)
      work(session, resolve, reject)
    })
  } finally {
    for (const signal of signals) signal.removeEventListener('abort', abort)
    // A promise's value arrives inside V8's own use of the session, which must return first.
    setImmediate(() => session.disconnect())
  }
}

function call<Response>(session: Session, method: string, parameters: object = {}): Response {
  let outcome: readonly [Error | null, unknown] = [new Error(`${method} gave no answer`), null]
  session.post(method, parameters, (error, response) => {
    outcome = [error, response]
  })
  if (outcome[0] !== null) throw new OutcomeUnknownError(outcome[0].message)
  return outcome[1] as Response
}

function formatResult({ result, exceptionDetails }: Runtime.EvaluateReturnType): string {
  return `${exceptionDetails === undefined ? '' : 'Uncaught '}${formatValue(result)}`
}

/** One level deep, from V8's preview: no getter runs. */
function formatValue({ type, subtype, value, description, preview }: Runtime.RemoteObject): string {
  if (type === 'string') return `'${String(value).slice(0, limits.characters)}'`
  const whole = (description ?? String(value)).slice(0, limits.characters)
  if (type === 'function' || subtype === 'error') return whole.split('\n', 1).join('')
  if (preview === undefined) return whole
  const parts = preview.properties.map(({ name, type, value }) => {
    const shown = type === 'string' ? `'${value}'` : value || type
    return subtype === 'array' ? shown : `${name}: ${shown}`
  })
  const inside = [...parts, ...(preview.overflow ? ['…'] : [])].join(', ')
  return subtype === 'array' ? `[${inside}]` : `${whole} { ${inside} }`.replace(/^Object /, '')
}
