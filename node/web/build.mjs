// Builds the files that the server embeds. Usage: node build.mjs [OUTDIR]
import { readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { build } from "esbuild";

const root = import.meta.dirname;
const outdir = resolve(process.argv[2] ?? join(root, "dist"));

const { metafile } = await build({
  absWorkingDir: root,
  entryPoints: { page: "src/main.tsx", editor: "src/editor/index.ts" },
  external: ["./editor.js"],
  outdir,
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  legalComments: "none",
  metafile: true,
});

const packages = Object.keys(metafile.inputs).flatMap(
  (path) => path.match(/^.*node_modules\/(@[^/]+\/)?[^/]+/)?.[0] ?? [],
);
writeFileSync(
  join(outdir, "licenses.txt"),
  [...new Set(packages)]
    .sort()
    .map(licenseOf)
    .join(`\n${"-".repeat(80)}\n\n`),
);

function licenseOf(folder) {
  const read = (file) => readFileSync(join(root, folder, file), "utf8");
  const { name, version, license } = JSON.parse(read("package.json"));
  const files = readdirSync(join(root, folder)).filter((file) => /^(licen[sc]e|notice)/i.test(file));
  return [`${name} ${version} (${license})`, ...files.sort().map((file) => read(file).trim())].join("\n\n") + "\n";
}
