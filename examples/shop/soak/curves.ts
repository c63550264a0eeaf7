/** The curves of a soak, and the rule that calls one flat. */
export type Point = readonly [minute: number, value: number]

/** A flat curve rises by at most `amount`, and by `share` of its height. */
export interface Slack {
  readonly amount: number
  readonly share?: number
}

export interface Measure {
  readonly title: string
  /** Absent: it is only drawn. */
  readonly slack?: Slack
  readonly curves: Map<string, Point[]>
}

export const measure = (title: string, slack?: Slack): Measure => ({
  title,
  curves: new Map(),
  ...(slack && { slack }),
})

/** Values of one minute add up. */
export function addPoint({ curves }: Measure, name: string, minute: number, value: number): void {
  const points = curves.get(name) ?? []
  const before = points.at(-1)?.[0] === minute ? points.pop()?.[1] : 0
  points.push([minute, (before ?? 0) + value])
  curves.set(name, points)
}

export interface Trend {
  readonly isFlat: boolean
  readonly text: string
}

/** Compares the medians of the first and the last third after the warm-up, so that a spike is no trend. */
export function trendOf(points: readonly Point[], warmUpMinutes: number, slack: Slack): Trend {
  const values = points.filter(([minute]) => minute >= warmUpMinutes).map(([, value]) => value)
  const third = Math.floor(values.length / 3)
  if (third < 2) return { isFlat: false, text: 'too few samples' }
  const median = (part: number[]): number => part.sort((a, b) => a - b)[third >> 1] ?? 0
  const [first, last] = [median(values.slice(0, third)), median(values.slice(-third))]
  const isFlat = last - first <= slack.amount + first * (slack.share ?? 0)
  return { isFlat, text: `${+first.toPrecision(3)} → ${+last.toPrecision(3)}` }
}

const colours = '08696f d9822b 3b6fd4 b3221b 6a9a1f 8a4fbf 7a5230 d4519a 555555 1fa8c9'.split(' ')
const [width, height] = [340, 170]
const text = (x: number, y: number, words: string | number, more = ''): string =>
  `<text x="${x}" y="${y}" ${more}>${words}</text>`

export function drawing(
  measures: readonly Measure[],
  minutes: number,
  warmUpMinutes: number,
  caption: string,
): string {
  const panels = measures.map((measure, index) => {
    const place = `${60 + (index % 2) * 600} ${75 + (index >> 1) * 240}`
    return `<g transform="translate(${place})">${panel(measure, minutes, warmUpMinutes)}</g>`
  })
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 1220 ${50 + Math.ceil(measures.length / 2) * 240}" font-family="sans-serif" font-size="12">
<title>The shop under load and kills</title>
<rect width="100%" height="100%" fill="#fff"/>
${text(60, 28, `${caption} The grey warm-up is not judged.`, 'font-size="15"')}
${panels.join('\n')}
</svg>
`
}

const lastOf = (points: readonly Point[]): number => points.at(-1)?.[1] ?? 0

function panel({ title, slack, curves }: Measure, minutes: number, warmUpMinutes: number): string {
  const most = [...curves.values()].flat().reduce((max, [, value]) => Math.max(max, value), 1)
  const top = Number((most * 1.1).toPrecision(2))
  const x = (minute: number): number => Math.round(Math.min(1, minute / minutes) * width)
  // There is room for the highest curves only. All are judged.
  const highest = [...curves].sort(([, one], [, other]) => lastOf(other) - lastOf(one))
  const lines = highest.slice(0, 12).flatMap(([name, points], index) => {
    const colour = `#${colours[index % colours.length]}`
    const path = points.map(
      ([minute, value]) => `${x(minute)},${(height * (1 - value / top)).toFixed(1)}`,
    )
    const trend = slack === undefined ? '' : `: ${trendOf(points, warmUpMinutes, slack).text}`
    return [
      `<polyline points="${path.join(' ')}" fill="none" stroke="${colour}" stroke-width="1.5"/>`,
      text(width + 10, 10 + index * 15, name + trend, `fill="${colour}"`),
    ]
  })
  return [
    text(0, -12, title, 'font-weight="bold"'),
    `<rect width="${x(warmUpMinutes)}" height="${height}" fill="#f0f2f3"/>`,
    ...[0, 0.5, 1].flatMap((share) => [
      `<path d="M0 ${height * share}h${width}" stroke="#ccc"/>`,
      text(-6, height * (1 - share) + 4, top * share, 'text-anchor="end"'),
      text(width * share, height + 16, `${minutes * share} min`, 'text-anchor="middle"'),
    ]),
    ...lines,
  ].join('\n')
}
