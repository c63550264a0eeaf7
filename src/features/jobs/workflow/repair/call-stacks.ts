/**
 * Where in the workflow function a call is made. Stacks are compared only within one process, and are never stored.
 */
export interface Frame {
  readonly place: string
  /** The function awaits the one before it, and is not running. */
  readonly isAsync: boolean
  /** It runs the event loop, or the generator of a transpiled async function, which differs after a rejection. */
  readonly isScheduler: boolean
}

const framesMax = 200

const isBuiltIn = (site: NodeJS.CallSite): boolean =>
  !site.getLineNumber() || site.getFileName()?.startsWith('node:') === true

function toFrames(_: Error, sites: NodeJS.CallSite[]): Frame[] {
  let hasLeftFunction = false
  return sites.flatMap((site) => {
    if (isBuiltIn(site)) {
      hasLeftFunction ||= site.getTypeName() !== 'Array'
      return []
    }
    const isAsync = site.isAsync?.() === true
    const place = `${site.getFileName()}:${site.getLineNumber()}:${site.getColumnNumber()}`
    return { place, isAsync, isScheduler: hasLeftFunction && !isAsync }
  })
}

/**
 * The innermost frame is first. Empty if the runtime has no structured stack traces.
 * @param callee a running function, whose caller is then the first frame.
 */
export function captureFrames(callee?: unknown, limit: number = framesMax): readonly Frame[] {
  const { prepareStackTrace, stackTraceLimit } = Error
  try {
    Reflect.set(Error, 'prepareStackTrace', toFrames)
    Reflect.set(Error, 'stackTraceLimit', limit)
    const holder: { stack?: unknown } = {}
    Error.captureStackTrace?.(holder, callee as () => unknown)
    const frames = holder.stack
    return Array.isArray(frames) ? frames : []
  } finally {
    Reflect.set(Error, 'prepareStackTrace', prepareStackTrace)
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit)
  }
}

/** A running caller is at its call and a suspended one at its `await`, so the comparison ends where they differ in that. */
export function isOtherPlace(first: readonly Frame[], second: readonly Frame[]): boolean {
  for (const [depth, { place, isAsync }] of first.entries()) {
    const other = second[depth]
    if (other?.isAsync !== isAsync) return false
    if (other.place !== place) return true
  }
  return false
}
