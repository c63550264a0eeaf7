/**
 * What `engine-suites.mjs` tells the runner through the titles of suites.
 */
export const notInCi = ', which CI skips'

export const omissionOf = (engine) => `(${engine} is omitted)`

export const omittedIn = (titles) => [
  ...new Set(titles.join().match(/(?<=\()\S+(?= is omitted\))/g)),
]
