/** The functions of a map-reduce whose result shows the order of its values. */

export function map({ name, text }) {
  if (name === 'refused') throw new Error('this record is refused')
  if (name === 'loud' && text.startsWith('25\t')) process.stdout.write('a line\tof output\n')
  return [[name, `${text}`]]
}

export const combine = (_key, values) => [...values].join('|')

export function reduce(key, values) {
  if (key === 'unreducible') throw new Error('this key is refused')
  return [...values].join('|')
}

export const schema = {
  '~standard': {
    version: 1,
    vendor: 'test',
    validate: (value) => (value.name === 'mismatch' ? { issues: [{ message: 'no' }] } : { value }),
  },
}
