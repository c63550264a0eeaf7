export default {
  output: 'standalone',
  outputFileTracingIncludes: { '/*': ['node_modules/{@photostructure/sqlite,node-gyp-build}/**'] },
}
