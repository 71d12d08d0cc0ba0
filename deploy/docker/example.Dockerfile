# An image with the example database, from the files that "make example-image" puts into bin/example-image.
FROM scratch
COPY tsdb /usr/bin/
COPY LICENSE THIRD-PARTY-NOTICES /usr/share/licenses/tsdb/
USER 65532:65532
ENV PATH=/usr/bin
ENTRYPOINT ["tsdb"]
