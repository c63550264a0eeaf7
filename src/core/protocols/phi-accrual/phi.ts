/**
 * The suspicion level φ = −log10(1 − F(t)) of Hayashibara, Défago, Yared and Katayama (2004), where F is the normal
 * distribution of recent intervals between heartbeats. At φ = 3, one heartbeat in a thousand would come this late.
 */

/** @param deviations by how many standard deviations the silence exceeds the mean. */
export function phi(deviations: number): number {
  if (deviations < 0) return -Math.log1p(-(10 ** -phi(-deviations))) / Math.LN10
  const z = Math.min(deviations, 1e150)
  const logDensity = -(z * z + Math.log(2 * Math.PI)) / 2
  if (z < 3) {
    let sum = 0
    for (let odd = 3, term = z; term > 1e-17; odd += 2) {
      sum += term
      term *= (z * z) / odd
    }
    return -Math.log10(0.5 - Math.exp(logDensity) * sum)
  }
  // Laplace's continued fraction, in logarithms: the tail itself is 0 in floating point from z = 39 on.
  let fraction = z
  for (let depth = 50; depth > 0; depth--) fraction = z + depth / fraction
  return (Math.log(fraction) - logDensity) / Math.LN10
}

/** The latest intervals between heartbeats, with their mean and standard deviation. */
export class IntervalWindow {
  /** Whole milliseconds, so that the sums gather no rounding errors. */
  private readonly intervals: number[] = []
  private readonly sizeMax: number
  private sum = 0
  private squares = 0

  constructor(sizeMax: number, firstMs: number) {
    this.sizeMax = sizeMax
    this.add(Math.round(firstMs * 0.75))
    this.add(Math.round(firstMs * 1.25))
  }

  add(intervalMs: number): void {
    this.intervals.push(intervalMs)
    const dropped = this.intervals.length > this.sizeMax ? (this.intervals.shift() ?? 0) : 0
    this.sum += intervalMs - dropped
    this.squares += intervalMs ** 2 - dropped ** 2
  }

  get meanMs(): number {
    return this.sum / this.intervals.length
  }

  get deviationMs(): number {
    return Math.sqrt(Math.max(0, this.squares / this.intervals.length - this.meanMs ** 2))
  }
}
