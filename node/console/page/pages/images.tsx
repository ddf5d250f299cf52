/** The images of the console's site, and the volumes of all sites. */
import { Download, Plus, Upload as UploadIcon } from 'lucide-preact'
import { useState } from 'preact/hooks'
import { size } from '../../../base/phrases.ts'
import { textsOf, type Values } from '../../model/orders.ts'
import { ActionButton } from '../parts/actions.tsx'
import { Deleted } from '../parts/deleted.tsx'
import { Card, Heading, Loaded, Unanswered } from '../parts/layout.tsx'
import { Table } from '../parts/table.tsx'
import { Upload } from '../parts/upload.tsx'
import { mayRun, mesh, meshWideMs, placeOf, setup } from '../state/mesh.ts'
import { useRead } from '../state/reads.ts'

export function ImagesPage() {
  const [isUploading, setUploading] = useState(false)
  return (
    <>
      <Heading
        title="Images and volumes"
        above="A VM starts from an image. A volume is a disk that outlives its VM."
      >
        <ActionButton
          label="Download"
          icon={Download}
          command="image import"
          values={{}}
          fields="name path checksum replace"
          about="The peer downloads an image from the catalog, a web server or a registry."
        />
        {mayRun('image import') && (
          <button class="button main" aria-expanded={isUploading} onClick={() => setUploading(!isUploading)}>
            <UploadIcon />
            Upload a file
          </button>
        )}
      </Heading>
      {isUploading && (
        <Card title="Upload an ISO file or a disk image">
          <div class="pad">
            <Upload />
          </div>
        </Card>
      )}
      <Images />
      <Volumes />
      <Deleted kind="volume" title="Deleted volumes" />
    </>
  )
}

const Images = () => (
  <Card
    title={`Images at ${mesh().site}`}
    aside={<ActionButton label="Free unused data" command="image prune" values={{}} hasPreview keepsOutput />}
  >
    <Loaded reading={useRead('image.list', {})}>
      {(images) => (
        <Table
          rows={images}
          keyOf={({ name }) => name}
          empty="This site has no image yet."
          columns={[
            {
              title: 'Name',
              sortBy: ({ name }) => name,
              cell: ({ cloud, container, name }) => (
                <>
                  <b>{name}</b> <small>{container ? 'container' : cloud?.name}</small>
                </>
              ),
            },
            { title: 'Size', sortBy: ({ bytes }) => bytes, cell: ({ bytes }) => size(bytes) },
            {
              title: `Stored on ${mesh().peer}`,
              kind: 'wide',
              cell: ({ counting, heldBytes }) => (counting ? 'being counted' : size(heldBytes)),
            },
            { title: 'Used by', kind: 'wide', cell: ({ usedBy }) => usedBy.join(', ') },
            {
              title: 'Kept on',
              kind: 'wide',
              cell: ({ copies, keepers = [] }) =>
                copies === undefined ? '' : `${keepers.join(', ')} (${keepers.length} of ${copies})`,
            },
            {
              title: 'Actions',
              kind: 'controls',
              cell: ({ name: image, project }) => (
                <>
                  <ActionButton label="Copies" subject={image} command="image locations" values={{ image }} />
                  {(setup().rights.project ?? project) === project && (
                    <ActionButton
                      label="Remove"
                      subject={image}
                      command="image rm"
                      values={{ image }}
                      isDangerous
                    />
                  )}
                </>
              ),
            },
          ]}
        />
      )}
    </Loaded>
  </Card>
)

/** A bare name means a volume at the console's site, where an operator of another site may create none. */
function atOwnSite(values: Values): Values {
  const { site } = setup().rights
  const [name] = textsOf(values['volume'])
  return site === undefined || name === undefined || name.includes('/')
    ? values
    : { ...values, volume: `${site}/${name}` }
}

const Volumes = () => (
  <Card
    title="Volumes"
    aside={
      <ActionButton
        label="Create a volume"
        icon={Plus}
        command="volume create"
        values={{ project: setup().rights.project }}
        fields="volume size project"
        complete={atOwnSite}
      />
    }
  >
    <Loaded reading={useRead('volume.list', {}, meshWideMs())}>
      {({ silent, volumes }) => (
        <>
          <Unanswered names={silent} />
          <Table
            rows={volumes}
            keyOf={placeOf}
            empty="No volume is known."
            columns={[
              { title: 'Name', sortBy: placeOf, cell: (volume) => <b>{placeOf(volume)}</b> },
              {
                title: 'Size',
                sortBy: ({ sizeBytes }) => sizeBytes,
                cell: ({ sizeBytes }) => size(sizeBytes),
              },
              {
                title: 'Written',
                kind: 'wide',
                cell: ({ usedBytes }) => (usedBytes === null ? 'unknown' : size(usedBytes)),
              },
              {
                title: 'State',
                cell: ({ state, why }) => (
                  <>
                    {state} <small class="below">{why}</small>
                  </>
                ),
              },
              { title: 'Held by', kind: 'wide', cell: ({ holder }) => holder },
              {
                title: 'Actions',
                kind: 'controls',
                cell: (volume) =>
                  volume.holder === null && (
                    <ActionButton
                      label="Delete"
                      subject={placeOf(volume)}
                      command="volume delete"
                      values={{ volume: placeOf(volume) }}
                      isDangerous
                    />
                  ),
              },
            ]}
          />
        </>
      )}
    </Loaded>
  </Card>
)
