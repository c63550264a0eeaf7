/** Draws useful work against load as SVG. Each panel has a row of Holdfast, and the same server without it. */
const panels = [
  ['RPC, a pool', 'grpc-js, a pool'],
  ['RPC, handlers that compute', 'grpc-js, handlers that compute'],
  ['HTTP, through the gateway', 'HTTP, direct'],
]
const colours = ['#2a7f8e', '#d9822b']
const panelWidth = 300
const plot = { left: 56, width: 220, top: 72, height: 160 }

const text = (x, y, words, more = '') => `<text x="${x}" y="${y}"${more}>${words}</text>`
const yOf = (share) => Math.round(plot.top + (1 - share) * plot.height)

function panel(rows, shares, loads) {
  const span = Math.log(loads.at(-1) / loads[0])
  const xOf = (load) => Math.round(plot.left + (Math.log(load / loads[0]) / span) * plot.width)
  const grid = [0, 0.5, 1].map(
    (share) =>
      `<path d="M${plot.left} ${yOf(share)}h${plot.width}" stroke="#ddd"/>` +
      text(plot.left - 8, yOf(share) + 4, `${100 * share} %`, ' text-anchor="end" fill="#555"'),
  )
  const ticks = loads.map((load) =>
    text(xOf(load), yOf(0) + 20, `${load}×`, ' text-anchor="middle" fill="#555"'),
  )
  const curves = rows.map((row, index) => {
    const points = shares[row].map((share, at) => `${xOf(loads[at])},${yOf(share)}`).join(' ')
    const dashes = index === 0 ? '' : ' stroke-dasharray="6 4"'
    return (
      `<polyline points="${points}" fill="none" stroke="${colours[index]}" stroke-width="3"${dashes}/>` +
      text(plot.left, yOf(0) + 44 + 18 * index, row, ` fill="${colours[index]}"`)
    )
  })
  return [...grid, ...ticks, ...curves].join('\n')
}

/** @param shares for each row, the useful work at each of `loads`. */
export function chart(shares, loads) {
  const drawn = panels.map(
    (rows, index) =>
      `<g transform="translate(${index * panelWidth})">\n${panel(rows, shares, loads)}\n</g>`,
  )
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${panels.length * panelWidth} 310" font-family="sans-serif" font-size="13">
<title>Useful work against load</title>
<rect width="100%" height="100%" fill="#fff"/>
${text(16, 28, "Calls that succeed in time, against the load. Both are relative to the server's capacity.")}
${drawn.join('\n')}
</svg>
`
}
